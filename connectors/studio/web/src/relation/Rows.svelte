<script lang="ts">
  import { untrack } from 'svelte'
  import type { Cell } from '../lib/api'
  import { past } from '../lib/past.svelte'
  import { full, quoted } from '../lib/schema.svelte'
  import type { Relation } from '../lib/schema.svelte'
  import type { Controls } from '../query/Grid.svelte'
  import Results from '../query/Results.svelte'
  import { Run } from '../query/run.svelte'
  import RowEditor from './RowEditor.svelte'

  let { relation, run = $bindable() }: { relation: Relation; run?: Run } = $props()

  const most = 1000
  const tests = ['contains', '=', '<>', '<', '<=', '>', '>=', 'is null', 'is not null']

  let sorted = $state<Controls['sorted']>()
  // svelte-ignore state_referenced_locally
  const draft = $state({ column: relation.columns?.[0]?.name ?? '', test: tests[0], value: '' })
  let filters = $state<(typeof draft)[]>([])
  /** the key of the row that is being edited; empty for a new row */
  let editing = $state.raw<Cell[]>()

  function condition({ column, test, value }: typeof draft): string {
    const literal = `E'${value.replace(/['\\]/g, '$&$&')}'`
    if (test === 'contains') return `strpos(lower(${quoted(column)}::text), lower(${literal})) > 0`
    return `${quoted(column)} ${test} ${test.startsWith('is') ? '' : literal}`
  }

  const sql = $derived.by(() => {
    const where = filters.length ? ` WHERE ${filters.map(condition).join(' AND ')}` : ''
    const order = sorted ? ` ORDER BY ${quoted(sorted.column)}${sorted.descending ? ' DESC NULLS LAST' : ''}` : ''
    return `SELECT * FROM ${full(relation)}${where}${order} LIMIT ${most}`
  })
  $effect(() => {
    const next = new Run(sql, 0, past.asOf)
    run = next
    void (past.at ? next.start() : untrack(() => next.follow()))
    return () => next.cancel()
  })

  const writable = $derived(relation.kind === 'table' && !past.at)
  const key = $derived((relation.columns ?? []).some((c) => c.key) ? (relation.key ?? []) : [])
  const controls = $derived<Controls>({
    sorted,
    sort: (column) => (sorted = sorted?.column !== column ? { column, descending: false } : sorted.descending ? undefined : { column, descending: true }),
    edit: writable && key.length ? (row) => (editing = key.map((name) => row[run!.answers[0].columns.findIndex((c) => c.name === name)])) : undefined,
  })

  function filter(e: SubmitEvent): void {
    e.preventDefault()
    filters.push({ ...draft, value: draft.test.startsWith('is') ? '' : draft.value })
    draft.value = ''
  }
</script>

<div class="rows">
  <form onsubmit={filter}>
    <select bind:value={draft.column} aria-label="Column">{#each relation.columns ?? [] as c (c.name)}<option value={c.name}>{c.name}</option>{/each}</select>
    <select bind:value={draft.test} aria-label="Test">{#each tests as t (t)}<option>{t}</option>{/each}</select>
    <input bind:value={draft.value} aria-label="Value" disabled={draft.test.startsWith('is')} size="14" />
    <button>Filter</button>
    {#each filters as f, i (f)}
      <button type="button" class="chip" title="Remove this filter" onclick={() => filters.splice(i, 1)}>{f.column} {f.test} {f.value} ×</button>
    {/each}
    <span class="grow"></span>
    {#if run && run.arrived >= most}<span class="dim">The first 1,000 rows.</span>{/if}
    {#if writable}
      <span class="dim">{key.length ? 'Double-click a row to edit it.' : 'Editing rows needs a primary key.'}</span>
      <button type="button" onclick={() => (editing = [])}>Add a row</button>
    {/if}
  </form>
  {#if run?.fault?.position}<p class="bad" role="alert">{run.fault.message}</p>{/if}
  <Results {run} {controls} />
</div>

{#if editing && writable}<RowEditor {relation} key={editing} onclose={() => (editing = undefined)} />{/if}

<style>
  .rows {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-height: 0;
  }
  .rows > :global(.results) {
    flex: 1;
  }
  form {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 8px;
    padding: 6px 12px;
    border-bottom: 1px solid var(--line);
  }
  select,
  input {
    max-width: 180px;
    padding: 3px 6px;
  }
  .chip {
    border-color: var(--accent);
    color: var(--accent);
  }
  p {
    padding: 12px 16px;
  }
</style>
