<script lang="ts">
  import { json } from '../lib/api'
  import { follow, sleep } from '../lib/follow'
  import { bytes, count, duration, lag } from '../lib/format'
  import { root } from '../lib/root'
  import { path } from '../lib/router.svelte'
  import Graph from './Graph.svelte'

  interface Flow {
    id: string
    name: string
    kind: string
    rows: number
    rate: number
    lag_ms: number
    class?: string
    state_bytes?: number
    stopped?: string
    own_lag_ms?: number
    cpu_ms?: number
    cpu_load?: number
    unbounded?: string[]
  }
  let all = $state.raw<Flow[]>([])
  let lines = $state.raw<{ from: string; to: string }[]>([])
  let loaded = $state(false)

  $effect(() => {
    let on = true
    void follow(
      () => on,
      async () => {
        const answer = await json<{ nodes: Flow[]; edges: { from: string; to: string }[] }>('/v1/pipeline')
        // A topic that is called like its table or stream is one thing to the reader.
        const twins = new Map(answer.edges.filter((e) => e.from.startsWith('topic:') && e.to.endsWith('.' + e.from.slice(6))).map((e) => [e.from, e.to]))
        all = answer.nodes.filter((n) => !twins.has(n.id))
        lines = answer.edges.filter((e) => !twins.has(e.from)).map((e) => ({ from: e.from, to: e.to }))
        loaded = true
        await sleep(1000)
      },
    )
    return () => (on = false)
  })

  // A table that nothing reads is no part of a pipeline.
  const joined = $derived(new Set(lines.flatMap((e) => [e.from, e.to])))
  const shown = $derived(all.filter((n) => joined.has(n.id) || n.kind === 'stream' || n.kind === 'topic'))
  const nodes = $derived(shown.map((n) => ({ id: n.id, title: n.name, kind: n.kind, lines: room(n), href: link(n) })))
  const warnings = $derived(shown.flatMap((n) => (n.unbounded ?? []).map((text) => ({ view: n, text }))))

  /** room reserves the lines that measure fills, and adds the mark of a view with a warning. */
  function room(n: Flow): string[] {
    const blank = ' '.repeat(40)
    if (n.kind !== 'materialized view') return [blank]
    return n.unbounded?.length ? [blank, blank, '⚠ see the warning below'] : [blank, blank]
  }

  const name = (id: string) => all.find((n) => n.id === id)?.name ?? id
  const edges = $derived(lines.map((e) => ({ ...e, label: `from ${name(e.from)} to ${name(e.to)}` })))

  function link(n: Flow): string {
    if (n.kind === 'topic') return path('streams', n.name)
    const full = n.id.slice('relation:'.length)
    const dot = full.indexOf('.')
    return path('relations', full.slice(0, dot), full.slice(dot + 1))
  }

  function measure(id: string): string[] {
    const n = all.find((x) => x.id === id)
    if (!n) return []
    if (n.cpu_ms === undefined || n.stopped) return [summary(n)]
    return [summary(n), `own lag ${duration(n.own_lag_ms ?? 0)}, CPU ${duration(n.cpu_ms)} (${Math.round(100 * (n.cpu_load ?? 0))}% now)`]
  }

  /** slowest follows the inputs of a view that is a second behind to the view that holds it up, which may be the view itself. */
  function slowest(n: Flow): Flow {
    const inputs = new Set(lines.filter((e) => e.to === n.id).map((e) => e.from))
    const cause = all.find((x) => inputs.has(x.id) && x.kind === 'materialized view' && x.lag_ms >= 1000)
    return cause ? slowest(cause) : n
  }

  function summary(n: Flow): string {
    if (n.stopped) return 'error: ' + n.stopped.slice(0, 30)
    const cause = n.kind === 'materialized view' && n.lag_ms >= 1000 ? slowest(n) : n
    if (cause !== n) return `${lag(n.lag_ms)} behind, waits for ${cause.name.slice(0, 20)}`
    const parts = [n.kind === 'view' ? '' : count(n.rows) + (n.rows === 1 ? ' row' : ' rows')]
    if (n.kind === 'materialized view') parts.unshift(lag(n.lag_ms) + ' behind')
    else if (n.kind !== 'view') parts.unshift(count(n.rate) + '/s')
    if (n.state_bytes) parts.push(bytes(n.state_bytes) + ' state')
    return parts.filter(Boolean).join(', ')
  }
</script>

<section>
  <h1 class="unseen">Pipeline</h1>
  {#if nodes.length}
    <Graph {nodes} {edges} {measure} label="Streams, tables, and the views that follow them" />
    {#if warnings.length}
      <ul aria-label="Warnings">
        {#each warnings as w, i (i)}
          <li>⚠ <a href={link(w.view)}>{w.view.name}</a>: {w.text}</li>
        {/each}
      </ul>
    {/if}
  {:else if loaded}
    <p class="dim">No pipeline yet. Streams and their live views appear here. <a href="{root}/">Begin with a query</a></p>
  {/if}
</section>

<style>
  section {
    height: 100%;
    display: flex;
    flex-direction: column;
  }
  ul {
    flex: none;
    max-height: 30%;
    overflow: auto;
    margin: 0;
    padding: 8px 16px;
    list-style: none;
    border-top: 1px solid var(--line);
    color: var(--warn);
  }
  p {
    padding: 40px;
  }
  a {
    color: var(--accent);
  }
</style>
