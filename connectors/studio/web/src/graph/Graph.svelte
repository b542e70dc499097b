<script lang="ts">
  import type { Edge, Node, Placed } from './layout'

  interface Props {
    nodes: Node[]
    edges: Edge[]
    label: string
    direction?: 'LR' | 'TB' | 'BT'
    /** the first lines of a node, whose text changes without a new layout */
    measure?: (id: string) => string[]
  }
  let { nodes, edges, label, direction = 'LR', measure }: Props = $props()

  let placed = $state.raw<Placed>()
  let width = $state(0)
  let zoom = $state(1)

  // The same boxes and lines keep their places.
  const shape = $derived(JSON.stringify([nodes, edges]))
  const way = $derived(width < 600 && direction === 'LR' ? 'TB' : direction) // phones are high
  $effect(() => {
    const [n, e] = JSON.parse(shape) as [Node[], Edge[]]
    const to = way
    let gone = false
    if (!width) return
    void import('./layout').then(({ layout }) => {
      if (!gone) placed = layout(n, e, to)
    })
    return () => (gone = true)
  })
  const scale = $derived(placed ? Math.max(0.5, Math.min(1.15, (width - 16) / placed.width)) * zoom : 1)
  const signs: Record<string, string> = { topic: '⇢', raw: '≋', stream: '≋', table: '▤', 'materialized view': '◉', view: '◇' }
</script>

<div class="graph" bind:clientWidth={width}>
  {#if placed}
    <div class="paper">
    <svg width={placed.width * scale} height={placed.height * scale} viewBox="0 0 {placed.width} {placed.height}" role="group" aria-label={label}>
      <defs>
        <marker id="end" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" orient="auto"><path d="M1 1 7 4 1 7" /></marker>
      </defs>
      {#each placed.edges as e, i (i)}
        <path class="edge" d={e.path} marker-end="url(#end)"><title>{e.label ?? `${e.from} to ${e.to}`}</title></path>
      {/each}
      {#each placed.nodes as n (n.id)}
        <svelte:element this={n.href ? 'a' : 'g'} href={n.href} class={['node', (n.kind ?? '').replace(' ', '-')]} transform="translate({n.x},{n.y})">
          <rect width={n.width} height={n.height} rx="6" />
          <text x="12" y="20" class="title">{signs[n.kind ?? ''] ? signs[n.kind!] + ' ' : ''}{n.title}</text>
          {#each n.lines ?? [] as l, i (i)}
            <text x="12" y={38 + i * 18} class={['small', { warning: l.startsWith('⚠') }]}>{measure?.(n.id)[i] ?? (l.length > 64 ? l.slice(0, 63) + '…' : l)}</text>
          {/each}
          {#if n.fields}
            <line x1="0" x2={n.width} y1="30" y2="30" />
            {#each n.fields as f, i (f.name)}
              <text x="12" y={47 + i * 18} class={{ key: f.key }}>{f.name}</text>
              <text x={n.width - 12} y={47 + i * 18} text-anchor="end" class="small">{f.type}</text>
            {/each}
          {/if}
        </svelte:element>
      {/each}
    </svg>
    </div>
    <div class="zoom">
      <button aria-label="Smaller" onclick={() => (zoom = Math.max(0.3, zoom / 1.25))}>−</button>
      <button aria-label="Larger" onclick={() => (zoom = Math.min(4, zoom * 1.25))}>+</button>
    </div>
  {/if}
</div>

<style>
  .graph {
    position: relative;
    height: 100%;
    min-height: 0;
  }
  .paper {
    height: 100%;
    overflow: auto;
    padding: 4px;
  }
  svg {
    display: block;
  }
  .edge {
    fill: none;
    stroke: var(--dim);
    stroke-width: 1.2;
  }
  marker path {
    fill: none;
    stroke: var(--dim);
  }
  rect {
    fill: var(--panel);
    stroke: var(--line);
  }
  line {
    stroke: var(--line);
  }
  .stream rect,
  .raw rect,
  .materialized-view rect {
    fill: var(--soft);
    stroke: var(--accent);
  }
  a.node:hover rect,
  a.node:focus-visible rect {
    stroke: var(--ink);
    stroke-width: 2;
  }
  a.node:focus-visible {
    outline: none;
  }
  text {
    fill: var(--ink);
    font: 12px var(--sans);
  }
  .title {
    font-weight: 600;
  }
  .small {
    fill: var(--dim);
    font-size: 11px;
    font-variant-numeric: tabular-nums;
  }
  .warning {
    fill: var(--warn);
  }
  .key {
    font-weight: 600;
  }
  .zoom {
    position: absolute;
    bottom: 12px;
    right: 20px;
    display: flex;
    gap: 4px;
  }
  .zoom button {
    padding: 2px 10px;
  }
</style>
