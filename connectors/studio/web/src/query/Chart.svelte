<script lang="ts">
  import { untrack } from 'svelte'
  import type { Cell, Column } from '../lib/api'
  import { isNumeric, isTime, number, text } from '../lib/format'
  import type uPlot from 'uplot'
  import { choose, linesOf, mostLines } from './chart'
  import type { Choice } from './chart'

  interface Props {
    columns: Column[]
    rows: Cell[][]
    count: number
  }
  let { columns, rows, count }: Props = $props()

  const mostBars = 100

  // A live result may begin without rows, so the choice follows them until the user changes it.
  let choice = $state<Choice>()
  let changed = false
  $effect.pre(() => {
    if (changed) return
    const next = choose(columns, rows.slice(0, count))
    if (JSON.stringify(next) !== untrack(() => JSON.stringify(choice))) choice = next
  })
  const numbers = $derived(columns.flatMap((c, i) => (isNumeric(c.type) ? [i] : [])))
  const ordered = $derived(columns.flatMap((c, i) => (isNumeric(c.type) || isTime(c.type) ? [i] : [])))

  const bars = $derived.by(() => {
    if (choice?.shape !== 'bars') return []
    const { x, y } = choice
    const list = rows.slice(0, Math.min(count, mostBars)).map((r, i) => ({
      name: x < 0 ? String(i + 1) : r[x] === null ? 'null' : text(r[x]),
      value: r[y[0]] === null ? null : Number(text(r[y[0]])),
      shown: r[y[0]] === null ? 'null' : number(text(r[y[0]])),
    }))
    const top = Math.max(0, ...list.map((b) => b.value ?? 0))
    const low = Math.min(0, ...list.map((b) => b.value ?? 0))
    const span = top - low || 1
    return list.map((b) => ({
      ...b,
      left: (Math.min(b.value ?? 0, 0) - low) / span,
      width: Math.abs(b.value ?? 0) / span,
    }))
  })

  const drawn = $derived(choice?.shape === 'lines' ? linesOf(columns, rows.slice(0, count), choice) : undefined)

  const ink = ['--accent', '--num', '--kw', '--bad']

  /** lines draws with uPlot, which is loaded at the first chart that needs it. */
  function lines(box: HTMLElement): () => void {
    let plot: uPlot | undefined
    let gone = false
    const observer = new ResizeObserver(() => plot?.setSize({ width: box.clientWidth, height: box.clientHeight - 30 }))
    void import('./lines').then(({ draw }) => {
      if (gone) return
      plot = draw(box, columns[choice!.x], drawn!.names.map((name, n) => ({ name, ink: ink[n] })), drawn!.data)
      observer.observe(box)
    })
    $effect(() => {
      const next = drawn?.data
      if (next) plot?.setData(next as never)
    })
    return () => {
      gone = true
      observer.disconnect()
      plot?.destroy()
    }
  }
</script>

{#if choice}
  <div class="chart">
    <div class="choices" onchangecapture={() => (changed = true)}>
      <label>
        Draw
        <select bind:value={choice.y[0]}>
          {#each numbers as i (i)}<option value={i}>{columns[i].name}</option>{/each}
        </select>
      </label>
      <label>
        by
        <select
          value={choice.x}
          onchange={(e) => {
            const x = Number(e.currentTarget.value)
            choice = { shape: ordered.includes(x) && choice!.shape === 'lines' ? 'lines' : isTime(columns[x].type) ? 'lines' : 'bars', x, y: choice!.y, split: choice!.split }
          }}
        >
          {#each columns as c, i (i)}<option value={i}>{c.name}</option>{/each}
        </select>
      </label>
      <label>
        as
        <select bind:value={choice.shape}>
          <option value="bars">bars</option>
          <option value="lines" disabled={!ordered.includes(choice.x)}>lines</option>
        </select>
      </label>
      {#if choice.shape === 'lines'}
        <label>
          a line for each
          <select value={choice.split ?? -1} onchange={(e) => (choice!.split = Number(e.currentTarget.value))}>
            <option value={-1}>column of numbers</option>
            {#each columns as c, i (i)}{#if i !== choice.x}<option value={i}>{c.name}</option>{/if}{/each}
          </select>
        </label>
        {#if drawn && drawn.all > mostLines}<span class="warn">The first {mostLines} of {drawn.all} lines are drawn.</span>{/if}
      {/if}
    </div>
    {#if choice.shape === 'lines'}
      {#key JSON.stringify([choice.x, choice.y, drawn?.names])}<div class="lines" role="img" aria-label="{columns[choice.y[0]].name} by {columns[choice.x]?.name}" {@attach lines}></div>{/key}
    {:else}
      <ol class="bars">
        {#each bars as b, i (i)}
          <li>
            <span class="cut name" title={b.name}>{b.name}</span>
            <span class="room"><span class={['bar', { minus: (b.value ?? 0) < 0 }]} style:left="{b.left * 100}%" style:width="{b.width * 100}%"></span></span>
            <span class="num value">{b.shown}</span>
          </li>
        {/each}
      </ol>
      {#if count > mostBars}<p class="dim note">The first {mostBars} rows are drawn. ORDER BY chooses which.</p>{/if}
    {/if}
  </div>
{:else}
  <p class="dim note">A chart needs a column of numbers: try count(*) or avg(…).</p>
{/if}

<style>
  .chart {
    display: flex;
    flex-direction: column;
    height: 100%;
    min-height: 0;
    overflow: auto;
  }
  .choices {
    display: flex;
    flex: none;
    flex-wrap: wrap;
    gap: 8px 14px;
    padding: 8px 16px;
  }
  label {
    color: var(--dim);
  }
  select {
    max-width: 200px;
    padding: 3px 6px;
  }
  .lines {
    flex: 1;
    min-height: 160px;
    padding: 0 12px;
  }
  .bars {
    display: grid;
    grid-template-columns: minmax(60px, max-content) minmax(0, 1fr) max-content;
    gap: 4px 10px;
    margin: 0;
    padding: 4px 16px 16px;
    max-width: 1100px;
    list-style: none;
  }
  li {
    display: grid;
    grid-column: 1 / 4;
    grid-template-columns: subgrid;
    align-items: center;
  }
  .name {
    max-width: 220px;
    text-align: right;
  }
  .room {
    position: relative;
    height: 16px;
  }
  .bar {
    position: absolute;
    height: 100%;
    min-width: 1px;
    border-radius: 2px;
    background: var(--accent);
    transition: width 0.3s;
  }
  .bar.minus {
    background: var(--warn);
  }
  .value {
    text-align: right;
  }
  .note {
    padding: 12px 16px;
  }
  @media (prefers-reduced-motion: reduce) {
    .bar {
      transition: none;
    }
  }
</style>
