<script lang="ts" module>
  /** Controls let the owner of a grid sort its rows and open one. */
  export interface Controls {
    sorted?: { column: string; descending: boolean }
    sort(column: string): void
    /** replaces the view of a cell's whole value */
    edit?: (row: Cell[]) => void
  }
</script>

<script lang="ts">
  import { exact } from '../lib/api'
  import type { Cell, Column } from '../lib/api'
  import { groups, isNumeric, number, text } from '../lib/format'

  interface Props {
    columns: Column[]
    rows: Cell[][]
    /** how many of rows there are: the list grows in place */
    count: number
    label: string
    /** the rows that have just changed, by their index */
    changed?: Set<number>
    controls?: Controls
  }
  let { columns, rows, count, label, changed, controls }: Props = $props()

  const height = 28
  const margin = 6 // rows drawn beyond the edges
  // Browsers stop at 17 to 33 million pixels: beyond this height the bar moves several rows a pixel.
  const tallest = 15_000_000
  const longest = 300 // characters of a cell that are drawn; all of it is a key press away

  let box: HTMLDivElement
  let top = $state(0)
  let left = $state(0)
  let boxHeight = $state(300)
  let boxWidth = $state(800)
  let dragged = $state<Record<number, number>>({})
  let at = $state({ row: 0, column: 0 })
  let anchor = $state({ row: 0, column: 0 })
  let open = $state(false)

  const widths = $derived(columns.map((c, i) => dragged[i] ?? fitting(c, i, count > 0)))
  const edges = $derived(widths.reduce((sum, w) => [...sum, sum[sum.length - 1] + w], [0]))
  const width = $derived(edges[columns.length])
  const full = $derived(count * height)
  const drawn = $derived(Math.min(full, tallest))
  const body = $derived(Math.max(boxHeight - height - 2, height))
  // The row at the upper edge, which may be cut.
  const first = $derived(full <= tallest ? top / height : (top / Math.max(drawn - body, 1)) * (count - body / height))
  const from = $derived(Math.max(0, Math.floor(first) - margin))
  const to = $derived(Math.min(count, Math.ceil(first + body / height) + margin))
  const shift = $derived(top - (first - from) * height)
  const visible = $derived.by(() => {
    let a = 0
    while (a < columns.length - 1 && edges[a + 1] < left) a++
    let b = a
    while (b < columns.length && edges[b] < left + boxWidth) b++
    return { a, b }
  })
  const template = $derived(widths.slice(visible.a, visible.b).map((w) => w + 'px').join(' '))

  /** fitting measures a column by its name and its first rows. */
  function fitting(c: Column, i: number, _filled: boolean): number {
    let chars = c.name.length + c.type.length * 0.85 + (controls ? 4 : 2)
    for (let r = 0; r < Math.min(rows.length, 60); r++) chars = Math.max(chars, show(rows[r][i], i).length)
    return Math.round(Math.min(Math.max(chars * 7.4 + 26, 72), 380))
  }

  function show(value: Cell, column: number): string {
    if (value === null) return 'null'
    const s = text(value)
    if (groups(columns[column])) return number(s)
    return s.length > longest ? s.slice(0, longest) + '…' : s
  }

  const range = $derived({
    top: Math.min(at.row, anchor.row),
    bottom: Math.max(at.row, anchor.row),
    left: Math.min(at.column, anchor.column),
    right: Math.max(at.column, anchor.column),
  })

  function inside(r: number, c: number): boolean {
    return r >= range.top && r <= range.bottom && c >= range.left && c <= range.right
  }

  function move(row: number, column: number, extend: boolean): void {
    at = { row: Math.max(0, Math.min(count - 1, row)), column: Math.max(0, Math.min(columns.length - 1, column)) }
    if (!extend) anchor = { ...at }
    const page = Math.floor(body / height)
    let aim = first
    if (at.row < first) aim = at.row
    else if (at.row > first + page - 1) aim = at.row - page + 1
    if (aim !== first) box.scrollTop = full <= tallest ? aim * height : (aim / (count - body / height)) * (drawn - body)
    if (edges[at.column] < left) box.scrollLeft = edges[at.column]
    else if (edges[at.column + 1] > left + boxWidth) box.scrollLeft = edges[at.column + 1] - boxWidth
  }

  function key(e: KeyboardEvent): void {
    const page = Math.max(1, Math.floor(body / height) - 1)
    const end = e.ctrlKey || e.metaKey
    const steps: Record<string, [number, number]> = {
      ArrowDown: [end ? count : 1, 0],
      ArrowUp: [end ? -count : -1, 0],
      ArrowRight: [0, end ? columns.length : 1],
      ArrowLeft: [0, end ? -columns.length : -1],
      PageDown: [page, 0],
      PageUp: [-page, 0],
      Home: [end ? -count : 0, -columns.length],
      End: [end ? count : 0, columns.length],
    }
    const step = steps[e.key]
    if (step) move(at.row + step[0], at.column + step[1], e.shiftKey)
    else if (e.key === 'Enter' && !end) enter()
    else if (end && e.key === 'a') {
      anchor = { row: 0, column: 0 }
      at = { row: count - 1, column: columns.length - 1 }
    } else if (end && e.key === 'c') void copy()
    else return
    e.preventDefault()
  }

  function enter(): void {
    if (controls?.edit && at.row < count) controls.edit(rows[at.row])
    else open = true
  }

  /** copy takes the marked cells, as spreadsheets and psql read them. */
  async function copy(): Promise<void> {
    const lines: string[] = []
    for (let r = range.top; r <= range.bottom; r++) {
      const cells = rows[r].slice(range.left, range.right + 1).map((v) => (v === null ? '' : text(v)))
      lines.push(cells.length === 1 && range.top === range.bottom ? cells[0] : cells.map((c) => c.replace(/[\t\n\r]/g, ' ')).join('\t'))
    }
    await navigator.clipboard.writeText(lines.join('\n'))
  }

  function press(e: PointerEvent, row: number, column: number): void {
    if (e.button !== 0) return
    move(row, column, e.shiftKey)
  }

  function drag(e: PointerEvent, column: number): void {
    const handle = e.currentTarget as HTMLElement
    const start = widths[column] - e.clientX
    handle.setPointerCapture(e.pointerId)
    handle.onpointermove = (m) => (dragged[column] = Math.max(40, start + m.clientX))
    handle.onpointerup = () => (handle.onpointermove = null)
    e.preventDefault()
  }

  function pretty(value: Cell): string {
    if (value !== null && typeof value === 'object') return JSON.stringify(value, null, 2)
    const s = text(value)
    try {
      if (/^[[{]/.test(s)) return JSON.stringify(JSON.parse(s, exact), null, 2)
    } catch {
      // It only looks like JSON.
    }
    return s
  }

  // Two classes take turns, so that a row that changes again flashes again.
  let turn = 0
  const flash = $derived(changed?.size ? 'fresh' + (turn = 1 - turn) : '')

  const opened = $derived(open && at.row < count ? rows[at.row][at.column] : undefined)
</script>

<!-- The grid is one stop of the Tab key; arrows move inside. -->
<div
  class="grid"
  role="grid"
  tabindex="0"
  aria-label={label}
  aria-rowcount={count + 1}
  aria-colcount={columns.length}
  aria-activedescendant={count ? `cell-${at.row}-${at.column}` : undefined}
  bind:this={box}
  bind:clientHeight={boxHeight}
  bind:clientWidth={boxWidth}
  onscroll={() => ((top = box.scrollTop), (left = box.scrollLeft))}
  onkeydown={key}
>
  <div class="head" role="row" aria-rowindex="1" style:width="{width}px">
    <div class="cells" style:grid-template-columns={template} style:margin-left="{edges[visible.a]}px">
      {#each columns.slice(visible.a, visible.b) as c, i (visible.a + i)}
        {const order = $derived(controls?.sorted?.column !== c.name ? undefined : controls.sorted.descending ? 'descending' : 'ascending')}
        <div role="columnheader" aria-colindex={visible.a + i + 1} aria-sort={order} class={{ n: isNumeric(c.type) }} title="{c.name} {c.type}">
          {#if controls}<button class="plain name sort" title="Sort by {c.name}" onclick={() => controls.sort(c.name)} onkeydown={(e) => e.stopPropagation()}
              >{c.name}{order && (order === 'ascending' ? ' ↑' : ' ↓')}</button
            >{:else}<span class="name">{c.name}</span>{/if}<small>{c.type}</small><span
            class="handle"
            aria-hidden="true"
            onpointerdown={(e) => drag(e, visible.a + i)}
          ></span>
        </div>
      {/each}
    </div>
  </div>
  <div class="space" style:height="{drawn}px" style:width="{width}px">
    <div style:transform="translate({edges[visible.a]}px, {shift}px)">
      {#each { length: to - from } as _, i (from + i)}
        {const r = $derived(from + i)}
        <div class={['cells row', changed?.has(r) && flash]} role="row" aria-rowindex={r + 2} style:grid-template-columns={template}>
          {#each { length: visible.b - visible.a } as _, j (visible.a + j)}
            {const c = $derived(visible.a + j)}
            {const value = $derived(rows[r][c])}
            <!-- svelte-ignore a11y_click_events_have_key_events -->
            <div
              id="cell-{r}-{c}"
              role="gridcell"
              tabindex="-1"
              aria-colindex={c + 1}
              aria-selected={inside(r, c)}
              class={{ n: isNumeric(columns[c].type), null: value === null, at: r === at.row && c === at.column }}
              onpointerdown={(e) => press(e, r, c)}
              ondblclick={enter}
            >
              {show(value, c)}
            </div>
          {/each}
        </div>
      {/each}
    </div>
  </div>
</div>

{#if opened !== undefined}
  <!-- svelte-ignore a11y_autofocus -->
  <dialog
    class="value"
    {@attach (d) => d.showModal()}
    onclose={() => ((open = false), box.focus())}
    onclick={(e) => e.target === e.currentTarget && e.currentTarget.close()}
  >
    <header>
      <b>{columns[at.column].name}</b> <span class="dim">{columns[at.column].type}, row {number(at.row + 1)}</span>
      <span class="grow"></span>
      <button autofocus onclick={(e) => (navigator.clipboard.writeText(opened === null ? '' : text(opened)), e.currentTarget.closest('dialog')!.close())}>Copy</button>
    </header>
    <pre class={{ null: opened === null }}>{opened === null ? 'null' : pretty(opened)}</pre>
  </dialog>
{/if}

<style>
  .sort {
    padding: 0;
    border: 0;
    font: inherit;
    font-weight: 600;
  }
  .grid {
    height: 100%;
    overflow: auto;
    font-variant-numeric: tabular-nums;
    contain: strict;
  }
  .grid:focus-visible {
    outline: none;
  }
  .head {
    position: sticky;
    top: 0;
    z-index: 1;
    min-width: 100%;
    background: var(--bg);
    border-bottom: 1px solid var(--line);
  }
  .cells {
    display: grid;
    height: 28px;
  }
  .cells > div {
    position: relative;
    padding: 0 12px;
    line-height: 28px;
    white-space: pre;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .head .name {
    font-weight: 600;
  }
  small {
    margin-left: 5px;
    color: var(--dim);
    font-size: 11px;
  }
  .handle {
    position: absolute;
    right: 0;
    top: 0;
    width: 7px;
    height: 100%;
    cursor: col-resize;
    touch-action: none;
  }
  .handle:hover {
    border-right: 2px solid var(--accent);
  }
  .n {
    text-align: right;
  }
  .null {
    color: var(--faint);
    font-style: italic;
  }
  .space {
    position: relative;
    min-width: 100%;
    overflow: hidden;
  }
  .row {
    width: max-content;
    min-width: 100%;
    border-bottom: 1px solid var(--line);
    cursor: default;
  }
  .row.fresh0 {
    animation: flash0 1.2s ease-out;
  }
  .row.fresh1 {
    animation: flash1 1.2s ease-out;
  }
  @keyframes flash0 {
    from {
      background: var(--flash);
    }
  }
  @keyframes flash1 {
    from {
      background: var(--flash);
    }
  }
  .grid:focus [aria-selected='true'] {
    background: var(--soft);
  }
  .grid:focus .at {
    box-shadow: inset 0 0 0 2px var(--accent);
  }
  @media (prefers-reduced-motion: reduce) {
    .row:is(.fresh0, .fresh1) {
      animation: none;
      box-shadow: inset 3px 0 var(--accent);
    }
  }
  .value {
    width: min(760px, 92vw);
    max-height: 80vh;
    padding: 0;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--panel);
    color: var(--ink);
  }
  .value::backdrop {
    background: rgb(0 0 0 / 0.3);
  }
  .value header {
    display: flex;
    align-items: center;
    gap: 8px;
    padding: 8px 12px;
    border-bottom: 1px solid var(--line);
  }
  .value pre {
    margin: 0;
    padding: 12px;
    font: 12.5px/1.6 var(--mono);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
