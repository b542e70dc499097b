<script lang="ts">
  import { bytes, count, lag } from '../lib/format'
  import { path } from '../lib/router.svelte'
  import { schema } from '../lib/schema.svelte'
  import type { Relation } from '../lib/schema.svelte'

  let { relation: r }: { relation: Relation } = $props()

  const facts = $derived(
    (
      [
        ['Rows', r.rows === undefined ? '' : count(r.rows)],
        ['Arriving', r.kind === 'stream' ? count(schema.rateOf(r)) + '/s' : ''],
        ['Lag', r.kind === 'materialized view' ? lag(r.lag_ms ?? 0) : ''],
        ['Size', r.bytes ? bytes(r.bytes) : ''],
        ['Key', r.key?.join(', ') ?? ''],
        ['Reads', r.reads?.join(', ') ?? ''],
      ] as [string, string][]
    ).filter((f) => f[1]),
  )
</script>

<aside aria-label="About {r.name}">
  <h2><a href={path('relations', r.schema, r.name)}>{r.name}</a></h2>
  {#if r.comment}<p class="dim">{r.comment}</p>{/if}
  {#if r.stopped}<p class="bad">Error: {r.stopped}</p>{/if}
  <dl>
    {#each facts as [name, value] (name)}<dt>{name}</dt><dd class="num">{value}</dd>{/each}
    {#if r.rejected}<dt>Rejected</dt><dd><a class="warn" href={path('relations', r.schema, r.name, 'rejected')}>{count(r.rejected)}</a></dd>{/if}
  </dl>
  <h3>Columns</h3>
  <dl>
    {#each (r.columns ?? []).slice(0, 60) as c (c.name)}<dt class={['column', { key: c.key }]}>{c.name}</dt><dd class="dim">{c.type}</dd>{/each}
  </dl>
</aside>

<style>
  aside {
    padding: 12px 16px;
    border-left: 1px solid var(--line);
    background: var(--panel);
    overflow: auto;
  }
  h2 a {
    font-weight: 600;
    overflow-wrap: anywhere;
  }
  h2 a:hover {
    color: var(--accent);
  }
  h3 {
    margin-top: 14px;
    font-weight: 600;
  }
  p {
    margin-top: 6px;
  }
  dl {
    display: grid;
    grid-template-columns: auto 1fr;
    gap: 4px 14px;
    margin: 8px 0 0;
  }
  dt {
    color: var(--dim);
  }
  .column {
    color: var(--ink);
    overflow-wrap: anywhere;
  }
  .key {
    font-weight: 600;
  }
  dd {
    margin: 0;
    text-align: right;
    overflow-wrap: anywhere;
  }
</style>
