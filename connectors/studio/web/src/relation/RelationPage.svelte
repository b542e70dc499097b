<script lang="ts">
  import { json, told } from '../lib/api'
  import { count } from '../lib/format'
  import { root } from '../lib/root'
  import { go, path, route } from '../lib/router.svelte'
  import { full, schema } from '../lib/schema.svelte'
  import type { Run } from '../query/run.svelte'
  import { tabs } from '../query/tabs.svelte'
  import Records from '../streams/Records.svelte'
  import Rejected from '../streams/Rejected.svelte'
  import { liveView } from './definition'
  import Proposal from './Proposal.svelte'
  import Rows from './Rows.svelte'

  const names = $derived({ schema: route.parts[1] ?? '', name: route.parts[2] ?? '' })
  const rel = $derived(schema.find(names.schema, names.name))
  const streaming = $derived(rel?.kind === 'stream' || rel?.kind === 'raw')
  const views = $derived([
    ...(streaming ? [] : [{ id: 'data', title: 'Data' }]),
    ...(rel?.topic ? [{ id: 'records', title: 'Records' }] : []),
    ...(rel?.rejected !== undefined ? [{ id: 'rejected', title: 'Rejected' }] : []),
    { id: 'definition', title: 'Definition' },
    ...(rel?.kind === 'raw' && !rel.topic?.startsWith('_') ? [{ id: 'declare', title: 'Declare a table' }] : []),
  ])
  const view = $derived(route.parts[3] ?? views[0].id)

  let run = $state<Run>()
  // These stay equal when the list of relations is read again, so the request is not repeated.
  const defined = $derived(!!rel && !['raw', 'rejected', 'sequence'].includes(rel.kind))
  const address = $derived(String(new URLSearchParams(names)))

  function ask(text: string, name?: string): void {
    tabs.open(text, name)
    go('/')
  }
</script>

{#if rel}
  <section class="relation">
    <header>
      <h1>{rel.schema === 'public' ? '' : rel.schema + '.'}{rel.name}</h1>
      <span class="dim">{rel.kind === 'materialized view' ? 'live view' : rel.kind === 'raw' ? 'topic' : rel.kind}</span>
      {#if rel.rows !== undefined}<span class="dim num">{count(rel.rows)} {rel.rows === 1 ? 'row' : 'rows'}</span>{/if}
      {#if run?.live && view === 'data'}<span class="live"><span class="dot"></span> live</span>{/if}
      <span class="grow"></span>
      <button onclick={() => ask(`SELECT * FROM ${full(rel)} LIMIT 100`, rel.name)}>Query</button>
      {#if rel.kind !== 'view' && rel.kind !== 'raw' && rel.columns?.length}
        <button onclick={() => ask(liveView(rel), `${rel.name}, live`)}>Create a live view</button>
      {/if}
    </header>
    {#if rel.comment}<p class="comment dim">{rel.comment}</p>{/if}
    {#if rel.stopped}<p class="comment bad">This view has an error: {rel.stopped}</p>{/if}
    <div class="views" role="tablist" aria-label="Parts">
      {#each views as v (v.id)}
        <a role="tab" aria-selected={v.id === view} href={path('relations', names.schema, names.name, v.id)}>
          {v.title}{#if v.id === 'rejected' && rel.rejected}<span class="warn num"> {count(rel.rejected)}</span>{/if}
        </a>
      {/each}
    </div>
    {#if view === 'data'}
      <Rows relation={rel} bind:run />
    {:else if view === 'records' && rel.topic}
      {#key rel.topic}<Records topic={rel.topic} relation={rel} />{/key}
    {:else if view === 'declare' && rel.kind === 'raw' && rel.topic}
      <Proposal topic={rel.topic} onopen={(text) => ask(text, rel.name)} />
    {:else if view === 'rejected'}
      <Rejected relation={rel} />
    {:else}
      <div class="definition">
        <table>
          <thead><tr><th>Column</th><th>Type</th><th></th><th>Default</th><th>Comment</th></tr></thead>
          <tbody>
            {#each rel.columns ?? [] as c (c.name)}
              <tr>
                <td>{c.name}</td>
                <td class="dim">{c.type}</td>
                <td class="dim">{c.key ? 'key' : c.not_null ? 'not null' : ''}</td>
                <td class="mono">{c.default ?? ''}</td>
                <td>{c.comment ?? ''}</td>
              </tr>
            {/each}
          </tbody>
        </table>
        {#if rel.indexes?.length}
          <p>
            {#each rel.indexes as x (x.name)}<span class="dim">{x.unique ? 'Unique index' : 'Index'}</span> {x.name} ({x.columns.join(', ')})<br />{/each}
          </p>
        {/if}
        {#if defined}
          {#await json<{ sql: string }>(`/v1/schema/definition?${address}`) then { sql }}
            <pre>{sql}</pre>
            <button onclick={() => ask(sql, rel.name)}>Open in the editor</button>
          {:catch err}
            <p class="bad" role="alert">{told(err)}</p>
          {/await}
        {/if}
      </div>
    {/if}
  </section>
{:else if schema.loaded}
  <p class="absent">There is no relation <b>{names.name}</b> any more. <a href="{root}/">Back to the query</a></p>
{/if}

<style>
  .relation {
    display: flex;
    flex-direction: column;
    height: 100%;
    min-width: 0;
  }
  .relation > :global(:last-child) {
    flex: 1;
    min-height: 0;
  }
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 6px 12px;
    padding: 12px 16px 8px;
  }
  h1 {
    font-size: 16px;
    overflow-wrap: anywhere;
  }
  .live {
    color: var(--accent);
    font-weight: 600;
  }
  .comment {
    padding: 0 16px 8px;
  }
  .views {
    display: flex;
    flex: none;
    gap: 2px;
    padding: 0 10px;
    border-bottom: 1px solid var(--line);
    overflow-x: auto;
    scrollbar-width: none;
  }
  .views a {
    padding: 6px 8px;
    color: var(--dim);
    border-bottom: 2px solid transparent;
  }
  .views [aria-selected='true'] {
    color: var(--ink);
    font-weight: 600;
    border-color: var(--accent);
  }
  .definition {
    padding: 12px 16px;
    overflow: auto;
  }
  table {
    border-collapse: collapse;
  }
  th {
    text-align: left;
    font-weight: 600;
  }
  th,
  td {
    padding: 4px 20px 4px 0;
    border-bottom: 1px solid var(--line);
    vertical-align: top;
  }
  pre {
    margin: 16px 0 12px;
    padding: 12px 14px;
    border: 1px solid var(--line);
    border-radius: 6px;
    background: var(--panel);
    font: 12.5px/1.6 var(--mono);
    overflow-x: auto;
    white-space: pre-wrap;
  }
  p {
    margin-top: 12px;
  }
  .absent {
    padding: 40px;
  }
  .absent a {
    color: var(--accent);
  }
</style>
