<script lang="ts">
  import { follow } from '../lib/follow'
  import type { Cell, Column } from '../lib/api'
  import { past } from '../lib/past.svelte'
  import type { Relation } from '../lib/schema.svelte'
  import Grid from '../query/Grid.svelte'
  import Produce from './Produce.svelte'
  import { read, table } from './records'
  import type { Place, TopicRecord } from './records'

  let { topic, relation, partitions = 1 }: { topic: string; relation?: Relation; partitions?: number } = $props()

  const most = 200
  let records = $state.raw<TopicRecord[]>([])
  let loaded = $state(false)
  let fault = $state('')
  /** undefined: the newest, as they come */
  let place = $state.raw<Place>()
  let offset = $state('')
  let instant = $state('')
  let search = $state('')
  let producing = $state(false)
  let changed = $state.raw(new Set<number>())

  let columns = $state.raw<Column[]>([])
  let rows = $state.raw<Cell[][]>([])

  function show(next: TopicRecord[]): void {
    const seen = new Set(records.map((r) => r.partition + '/' + r.offset))
    changed = new Set(loaded ? next.flatMap((r, i) => (seen.has(r.partition + '/' + r.offset) ? [] : [i])) : [])
    records = next
    const t = table(next, partitions > 1)
    if (JSON.stringify(t.columns) !== JSON.stringify(columns)) columns = t.columns
    rows = t.rows
    loaded = true
  }

  $effect(() => {
    const at = place
    let on = true
    const tell = (err: unknown) => (fault = err instanceof Error ? err.message : '')
    if (at) {
      const abort = new AbortController() // a search may read the whole topic
      read(topic, at, most, abort.signal).then(
        (r) => on && (show(r), tell(null)),
        (err) => on && tell(err),
      )
      return () => ((on = false), abort.abort())
    }
    let last = 0
    void follow(
      () => on,
      async () => {
        const next = await read(topic, {}, most)
        if (on) show(next)
        // Slow enough to be read.
        await new Promise((done) => setTimeout(done, last++ ? 500 : 0))
      },
      tell,
    )
    return () => (on = false)
  })

  const numbered = $derived(String(offset ?? '') !== '')

  function jump(e: SubmitEvent): void {
    e.preventDefault()
    const wanted = search ? { search } : undefined
    if (numbered) place = { ...wanted, offset: Number(offset), partition: 0 }
    else if (instant) place = { ...wanted, at: new Date(instant).toISOString() }
    else place = wanted
  }
</script>

<div class="records">
  <form class="bar" onsubmit={jump}>
    {#if place}
      <button type="button" onclick={() => ((place = undefined), (offset = ''), (instant = search = ''))}>Newest</button>
    {:else}
      <span class="live"><span class="dot"></span> newest first</span>
    {/if}
    <label>from offset <input type="number" min="0" bind:value={offset} oninput={() => (instant = '')} size="8" /></label>
    <label>or time <input type="datetime-local" step="1" bind:value={instant} oninput={() => (offset = '')} /></label>
    <input type="search" bind:value={search} placeholder="Key or value contains" aria-label="Key or value contains" />
    <button disabled={!numbered && !instant && !search}>Go</button>
    <span class="grow"></span>
    <button type="button" disabled={!!past.at} title={past.at && 'Nothing can be written while the past is shown'} onclick={() => (producing = true)}>Produce a record</button>
  </form>
  {#if fault}<p class="note bad" role="alert">{fault}</p>{/if}
  {#if records.length}
    <div class="fill">
      {#key columns}<Grid {columns} {rows} count={rows.length} label="Records of {topic}" {changed} />{/key}
    </div>
  {:else if loaded}
    <p class="note dim">{place?.search ? 'No record contains that.' : place ? 'Nothing was written from there on.' : 'No records yet.'}</p>
  {/if}
</div>

{#if producing}<Produce {topic} {relation} example={records[0]} onclose={() => (producing = false)} />{/if}

<style>
  .records {
    display: flex;
    flex-direction: column;
    height: 100%;
    min-height: 0;
  }
  .bar {
    display: flex;
    flex: none;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 12px;
    padding: 6px 12px;
    border-bottom: 1px solid var(--line);
  }
  .bar input {
    padding: 3px 6px;
  }
  .bar input[type='number'] {
    width: 92px;
  }
  .live {
    color: var(--accent);
    font-weight: 600;
  }
  label {
    color: var(--dim);
  }
  .fill {
    flex: 1;
    min-height: 0;
  }
  .note {
    padding: 12px 16px;
  }
</style>
