<script lang="ts">
  import { untrack } from 'svelte'
  import { told } from '../lib/api'
  import { copy, csv, json, markdown, parquet, save } from '../lib/export'
  import { duration, plural } from '../lib/format'
  import { past } from '../lib/past.svelte'
  import { root } from '../lib/root'
  import { go, route } from '../lib/router.svelte'
  import { refresh, schema } from '../lib/schema.svelte'
  import { statements } from '../lib/sqltext'
  import { isTimeSeries, most, newest } from '../relation/definition'
  import Menu from '../shell/Menu.svelte'
  import Beginnings from './Beginnings.svelte'
  import Beside from './Beside.svelte'
  import Editor from './Editor.svelte'
  import { history } from './history.svelte'
  import Results from './Results.svelte'
  import { Run } from './run.svelte'
  import type { Answer } from './run.svelte'
  import { tabs } from './tabs.svelte'

  let editor: Editor
  let about = $state<string>()
  const beside = $derived(schema.relations.find((r) => r.schema + '.' + r.name === about))
  let height = $state(Math.max(104, Math.min(220, innerHeight * 0.19)))

  const run = $derived(tabs.run)
  let shown = $state.raw<Answer>()
  let chosen = $state(false)
  /** the run that the page has opened as a chart by itself */
  let charted = $state.raw<Run>()
  const drawn = $derived(chosen || (!!run && run === charted))
  const exports = [
    { title: 'CSV', does: () => save(file('csv'), [csv(shown!)], 'text/csv') },
    { title: 'JSON', does: () => save(file('json'), [json(shown!)], 'application/json') },
    { title: 'Parquet', does: () => void saveParquet(run!, shown!) },
    { title: 'Copy as Markdown', does: () => void copy(markdown(shown!)) },
    { title: 'Copy a link to the query', does: () => void copy(location.origin + root + '/#sql=' + encodeURIComponent(tabs.current.text)) },
  ]
  const file = (ending: string) => tabs.current.name.replace(/[^\p{L}\p{N}_-]+/gu, '_') + '.' + ending

  async function saveParquet(of: Run, answer: Answer): Promise<void> {
    try {
      save(file('parquet'), [await parquet(of.statementOf(answer), of.asOf)], 'application/vnd.apache.parquet')
    } catch (err) {
      of.notices = [...of.notices, { severity: 'WARNING', message: `No Parquet file: ${told(err)}.`, hint: 'The export runs the query again, by itself and read-only.' }]
    }
  }

  // A link brings a text, and never runs it.
  $effect(() => {
    if (!route.hash.startsWith('#sql=')) return
    tabs.open(decodeURIComponent(route.hash.slice(5)))
    go('/')
  })

  function explain(): void {
    chosen = false
    editor.one((selected, from) => {
      const first = statements(selected)[0]
      if (!first) return
      const sql = selected.slice(first.from, first.to)
      const prefix = /^explain\b/i.test(sql) ? '' : 'EXPLAIN '
      void start(prefix + sql, from + first.from - prefix.length, false)
    })
  }

  async function keep(): Promise<void> {
    const name = prompt('Save this query as', tabs.current.name)?.trim()
    if (!name) return
    tabs.current.name = name
    await history.save(name, { sql: tabs.current.text })
  }
  let seconds = $state(0)
  $effect(() => {
    if (!run?.running) return
    const timer = setInterval(() => (seconds = (performance.now() - run.began) / 1000), 100)
    return () => (clearInterval(timer), (seconds = 0))
  })

  async function start(sql: string, from: number, byUser = true): Promise<void> {
    if (!sql.trim()) return
    tabs.run?.cancel()
    const next = new Run(sql, from, past.asOf)
    tabs.run = next
    await next.start(byUser)
    history.refresh().catch(() => {}) // the server's absence is told elsewhere
    if (byUser && /\b(create|alter|drop|truncate)\b/i.test(sql)) {
      await refresh().catch(() => {})
      if (tabs.run === next && !next.fault && !next.canceled) show(next)
    }
  }

  /** show follows a view that has just been made: its rows are what it was made for. */
  function show(made: Run): void {
    const last = statements(made.sql).at(-1)
    const name = last && /^create\s+materialized\s+view\s+(?:if\s+not\s+exists\s+)?("(?:[^"]|"")+"|[\w$]+)(?:\.("(?:[^"]|"")+"|[\w$]+))?/i.exec(made.sql.slice(last.from, last.to))
    if (!name) return
    const plain = (s: string) => (s.startsWith('"') ? s.slice(1, -1).replaceAll('""', '"') : s.toLowerCase())
    const view = name[2] ? schema.find(plain(name[1]), plain(name[2])) : schema.relations.find((r) => r.name === plain(name[1]) && r.kind === 'materialized view')
    if (!view) return
    const rows = new Run(most(view, 1000), 0)
    rows.notices = [{ severity: 'INFO', message: `${view.name} was created, and follows every change from now on. These are its rows.` }]
    tabs.run = rows
    void rows.follow()
  }

  // A first visit opens live views: one as a table, and one over time as a chart.
  $effect(() => {
    const views = schema.definitions.filter((r) => r.kind === 'materialized view')
    if (!views.length || !tabs.untouched) return
    untrack(() => {
      const chart = views.find(isTimeSeries)
      const listed = views.find((r) => r !== chart)
      if (listed) openLive(most(listed, 20), listed.name)
      if (chart) charted = openLive(newest(chart, 1000), chart.name)
    })
  })

  function openLive(sql: string, name: string): Run {
    tabs.open(sql, name)
    const first = new Run(sql, 0, past.asOf)
    tabs.run = first
    void first.follow()
    return first
  }

  // The answer moves with the moment that the bar shows.
  let seen = past.at
  $effect(() => {
    if (past.at === seen) return
    seen = past.at
    untrack(() => {
      if (run && !run.running && reads(run.sql)) void start(run.sql, run.from, false)
    })
  })

  // This only decides what is worth asking again: the server refuses any change in it.
  const reads = (sql: string) => statements(sql).every((s) => /^(select|with|table|values|\()/i.test(sql.slice(s.from, s.to)))

  function keys(e: KeyboardEvent): void {
    if (e.key === 'Escape' && (run?.running || run?.live)) run.cancel()
    else if (e.key === 'Enter' && (e.ctrlKey || e.metaKey) && !e.defaultPrevented) editor.run()
  }

  function drag(e: PointerEvent): void {
    const handle = e.currentTarget as HTMLElement
    const start = height - e.clientY
    handle.setPointerCapture(e.pointerId)
    handle.onpointermove = (m) => (height = Math.max(60, Math.min(innerHeight - 240, start + m.clientY)))
    handle.onpointerup = () => (handle.onpointermove = null)
  }

  // One statement that reads can be followed.
  const followable = $derived(
    run && !run.running && !run.fault && run.answers.length === 1 && run.answers[0].columns.length > 0 && reads(run.sql) && !past.at,
  )

  const engines: Record<string, string> = { row: 'row executor', analytic: 'analytical engine' }

  const outcome = $derived.by(() => {
    if (!run) return ''
    if (run.running) return seconds > 0.3 ? `${plural(run.arrived, 'row')}, ${seconds.toFixed(1)} s` : ''
    if (run.canceled) return 'canceled after ' + duration(run.ms)
    if (run.fault) return ''
    if (run.live) return plural(run.arrived, 'row')
    const stats = run.answers.at(-1)?.stats
    return [`${plural(run.arrived, 'row')} in ${duration(stats?.ms ?? run.ms)}`, engines[stats?.engine ?? '']].filter(Boolean).join(', ')
  })
</script>

<svelte:window onkeydown={keys} />

<div class="query" style:grid-template-rows="34px {height}px 38px minmax(0, 1fr)">
  <div class="tabs" role="tablist" aria-label="Queries">
    {#each tabs.all as tab (tab.id)}
      <div class={['tab', { on: tab.id === tabs.current.id }]}>
        <button
          class="plain"
          role="tab"
          aria-selected={tab.id === tabs.current.id}
          onclick={() => (tabs.choose(tab.id), editor.focus())}
          ondblclick={() => (tab.name = prompt('Name of this query', tab.name)?.trim() || tab.name)}>{tab.name}</button
        >
        {#if tabs.all.length > 1}
          <button class="plain close" aria-label="Close {tab.name}" onclick={() => tabs.close(tab.id)}>×</button>
        {/if}
      </div>
    {/each}
    <button class="plain" aria-label="New query" title="New query" onclick={() => (tabs.open(), editor.focus())}>+</button>
  </div>
  <Editor bind:this={editor} onrun={start} bind:about />
  <div class="bar">
    {#if run?.running}
      <button onclick={() => run.cancel()}>Cancel <kbd>Esc</kbd></button>
    {:else}
      <button class="go" title="Ctrl-Enter" onclick={() => editor.run()}>Run</button>
    {/if}
    <button class="wide" title="How the statement under the cursor runs" onclick={explain}>Explain</button>
    {#if run?.live}
      <button class="plain live" aria-pressed="true" title="Stop following (Esc)" onclick={() => run.cancel()}><span class="dot"></span> Live</button>
      <span class="dim num cut" title={run.polled}>{run.waiting ? 'waiting for the server' : `${run.rate < 10 ? run.rate.toFixed(1) : Math.round(run.rate)} changes/s${run.polled && ', polled'}`}</span>
    {:else if followable}
      <button aria-pressed="false" title="Keep this result up to date" onclick={() => run!.follow()}>Keep live</button>
    {/if}
    <span class="grow"></span>
    <span class="dim cut outcome" role="status">{outcome}</span>
    <button aria-pressed={drawn} disabled={!shown?.columns.length} onclick={() => ((chosen = !drawn), (charted = undefined))}>Chart</button>
    <Menu title="Export" items={exports} disabled={!shown?.columns.length} />
    <button class="wide" disabled={!tabs.current.text.trim()} onclick={keep}>Save</button>
    <!-- svelte-ignore a11y_no_static_element_interactions -->
    <div class="handle" onpointerdown={drag}></div>
  </div>
  {#if !run && schema.loaded && !schema.relations.length}<Beginnings />{:else}
    <div class={['split', { beside }]}>
      <Results {run} {drawn} bind:shown />
      {#if beside}<Beside relation={beside} />{/if}
    </div>
  {/if}
</div>

<style>
  .query {
    display: grid;
    height: 100%;
    min-width: 0;
    grid-template-columns: minmax(0, 1fr);
  }
  .tabs {
    display: flex;
    align-items: end;
    gap: 2px;
    padding: 0 8px;
    border-bottom: 1px solid var(--line);
    overflow-x: auto;
    scrollbar-width: none;
  }
  .tabs button {
    padding: 6px 10px;
    color: var(--dim);
    border-radius: 6px 6px 0 0;
  }
  .tab {
    display: flex;
    border: 1px solid transparent;
    border-bottom: 0;
  }
  .tab.on {
    background: var(--panel);
    border-color: var(--line);
    border-radius: 6px 6px 0 0;
    margin-bottom: -1px;
  }
  .tab.on button:first-child {
    color: var(--ink);
  }
  .tabs .close {
    padding: 0 8px 0 0;
  }
  .split {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    min-height: 0;
  }
  .split > :global(aside) {
    display: none;
  }
  @media (min-width: 1100px) {
    .split.beside {
      grid-template-columns: minmax(0, 1fr) 270px;
    }
    .split > :global(aside) {
      display: block;
    }
  }
  @media (min-width: 1800px) {
    .split.beside {
      grid-template-columns: minmax(0, 1fr) 360px;
    }
  }
  .bar {
    position: relative;
    display: flex;
    align-items: center;
    gap: 10px;
    padding: 0 12px;
    border: solid var(--line);
    border-width: 1px 0;
  }
  [aria-pressed='true'] {
    border-color: var(--accent);
    color: var(--accent);
  }
  @media (max-width: 560px) {
    .outcome,
    .wide {
      display: none;
    }
    .bar {
      gap: 6px;
    }
  }
  .bar .live {
    border-color: transparent;
    padding: 4px 0;
    color: var(--accent);
    font-weight: 600;
  }
  .handle {
    position: absolute;
    inset: -4px 0 auto;
    height: 7px;
    cursor: row-resize;
    touch-action: none;
  }
</style>
