<script lang="ts">
  import { request } from '../lib/api'
  import { copy, save } from '../lib/export'
  import { path } from '../lib/router.svelte'
  import { schema } from '../lib/schema.svelte'
  import Graph from './Graph.svelte'

  const mostFields = 24

  // Many tables without references are no picture: those that have some come first, and then as many others as can be read.
  const mostTables = 80

  const all = $derived(schema.definitions.filter((r) => r.kind === 'table'))
  const tables = $derived.by(() => {
    const joined = new Set(all.flatMap((r) => (r.references?.length ? [r.schema + '.' + r.name, ...r.references.map((f) => f.schema + '.' + f.table)] : [])))
    return all.toSorted((a, b) => Number(joined.has(b.schema + '.' + b.name)) - Number(joined.has(a.schema + '.' + a.name))).slice(0, mostTables)
  })
  const nodes = $derived(
    tables.map((r) => {
      const columns = r.columns ?? []
      const fields = columns.slice(0, mostFields).map((c) => ({ name: c.name, type: c.type, key: c.key }))
      if (columns.length > mostFields) fields.push({ name: `and ${columns.length - mostFields} more`, type: '', key: false })
      return { id: r.schema + '.' + r.name, title: r.name, kind: r.kind, fields, href: path('relations', r.schema, r.name, 'definition') }
    }),
  )
  const edges = $derived(
    tables.flatMap((r) =>
      (r.references ?? []).map((f) => ({
        from: r.schema + '.' + r.name,
        to: f.schema + '.' + f.table,
        label: `${r.name} (${f.columns.join(', ')}) refers to ${f.table} (${f.referred.join(', ')})`,
      })),
    ),
  )

  let said = $state('')
  async function get(format: 'mermaid' | 'svg'): Promise<void> {
    try {
      const text = await (await request('/v1/schema/erd?format=' + format)).text()
      if (format === 'svg') save('schema.svg', [text], 'image/svg+xml')
      else await copy(text)
      said = format === 'svg' ? 'Saved.' : 'Copied.'
    } catch (err) {
      said = (err as Error).message
    }
  }
</script>

<section>
  <header>
    <h1>Tables and foreign keys</h1>
    {#if all.length > tables.length}<span class="dim">{tables.length} of {all.length}</span>{/if}
    <span class="grow"></span>
    <span class="dim" role="status">{said}</span>
    <button disabled={!tables.length} onclick={() => get('mermaid')}>Copy as Mermaid</button>
    <button disabled={!tables.length} onclick={() => get('svg')}>Save as SVG</button>
  </header>
  <div class="fill">
    {#if nodes.length}
      <Graph {nodes} {edges} label="Tables and their references" />
    {:else if schema.loaded}
      <p class="dim">There are no tables yet. CREATE TABLE with a PRIMARY KEY creates one.</p>
    {/if}
  </div>
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    height: 100%;
  }
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 12px;
    padding: 8px 16px;
    border-bottom: 1px solid var(--line);
  }
  .fill {
    flex: 1;
    min-height: 0;
  }
  p {
    padding: 40px;
  }
</style>
