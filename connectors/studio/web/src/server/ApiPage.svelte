<script lang="ts">
  // The HTTP API as the server itself describes it.
  import { root } from '../lib/root'
  import { json } from '../lib/api'

  interface Schema {
    $ref?: string
    type?: string | string[]
    description?: string
    properties?: Record<string, Schema>
    items?: Schema
    required?: string[]
    enum?: unknown[]
  }
  type Content = Record<string, { schema?: Schema }>
  interface Operation {
    summary?: string
    description?: string
    parameters?: { name: string; in: string; required?: boolean; description?: string; schema?: Schema }[]
    requestBody?: { content: Content }
    responses?: Record<string, { description?: string; content?: Content }>
  }
  interface Document {
    paths: Record<string, Record<string, Operation>>
    components: { schemas: Record<string, Schema> }
  }
  interface Field {
    name: string
    type: string
    needed: boolean
    description: string
  }

  const methods = ['get', 'post', 'put', 'delete', 'patch']
  let find = $state('')

  /** resolve follows a reference to a named schema. */
  function resolve(d: Document, s: Schema | undefined): Schema {
    const name = s?.$ref?.split('/').pop()
    return name ? (d.components.schemas[name] ?? {}) : (s ?? {})
  }

  function typeOf(d: Document, s: Schema | undefined): string {
    const r = resolve(d, s)
    if (r.enum) return r.enum.filter((v) => v !== '').join(', ')
    const type = [r.type ?? 'any'].flat().filter((t) => t !== 'null').join(' or ')
    return type === 'array' ? `list of ${typeOf(d, r.items)}` : type
  }

  /** fields lists what an object has; those of objects in it follow with a point between the names. */
  function fields(d: Document, s: Schema | undefined, before = '', depth = 0): Field[] {
    const r = resolve(d, s)
    const object = r.items ? resolve(d, r.items) : r
    return Object.entries(object.properties ?? {}).flatMap(([name, p]) => [
      { name: before + name, type: typeOf(d, p), needed: !before && !!object.required?.includes(name), description: p.description ?? '' },
      ...(depth < 2 ? fields(d, p, `${before}${name}.`, depth + 1) : []),
    ])
  }

  const first = (c: Content | undefined): Schema | undefined => Object.values(c ?? {})[0]?.schema

  function operations(d: Document) {
    return Object.entries(d.paths)
      .flatMap(([path, all]) => methods.filter((m) => all[m]).map((method) => ({ method: method.toUpperCase(), path, op: all[method] })))
      .filter((o) => `${o.method} ${o.path} ${o.op.summary ?? ''}`.toLowerCase().includes(find.toLowerCase()))
      .sort((a, b) => a.path.localeCompare(b.path))
  }
</script>

{#snippet table(list: Field[])}
  <table>
    <tbody>
      {#each list as f (f.name)}
        <tr><th class="mono">{f.name}{#if f.needed}<span class="dim"> *</span>{/if}</th><td class="dim">{f.type}</td><td>{f.description}</td></tr>
      {/each}
    </tbody>
  </table>
{/snippet}

<section>
  <div class="row">
    <input type="search" placeholder="Find a route" aria-label="Find a route" bind:value={find} />
    <a href="{root}/openapi.json" download>OpenAPI</a>
  </div>
  {#await json<Document>('/openapi.json') then d}
    {#each operations(d) as { method, path, op } (method + path)}
      <details>
        <summary><b>{method}</b> <span class="mono">{path}</span> <span class="dim">{op.summary ?? ''}</span></summary>
        {#if op.description}<p>{op.description}</p>{/if}
        {#if op.parameters?.length}
          <h3>URL parameters</h3>
          {@render table(op.parameters.filter((p) => p.in !== 'header').map((p) => ({ name: p.name, type: typeOf(d, p.schema), needed: !!p.required, description: p.description ?? p.schema?.description ?? '' })))}
        {/if}
        {#if fields(d, first(op.requestBody?.content)).length}
          <h3>Body</h3>
          {@render table(fields(d, first(op.requestBody?.content)))}
        {/if}
        {#each Object.entries(op.responses ?? {}).filter(([status]) => status.startsWith('2')) as [status, answer] (status)}
          <h3>Answer: {Object.keys(answer.content ?? {}).join(', ') || 'nothing'}</h3>
          {@render table(fields(d, first(answer.content)))}
        {/each}
      </details>
    {:else}
      <p class="dim">No route matches.</p>
    {/each}
  {:catch err}
    <p class="bad" role="alert">{(err as Error).message}</p>
  {/await}
</section>

<style>
  section {
    padding: 16px 24px;
    overflow: auto;
    height: 100%;
  }
  .row {
    display: flex;
    gap: 16px;
    align-items: center;
    margin-bottom: 8px;
  }
  details {
    border-bottom: 1px solid var(--line);
  }
  summary {
    padding: 8px 0;
    cursor: pointer;
  }
  summary b {
    display: inline-block;
    min-width: 56px;
    color: var(--accent);
  }
  h3 {
    margin: 12px 0 4px;
    font-size: 12px;
  }
  p {
    max-width: 80ch;
  }
  table {
    border-collapse: collapse;
    margin-bottom: 12px;
  }
  th,
  td {
    padding: 3px 16px 3px 0;
    text-align: left;
    vertical-align: top;
    font-weight: normal;
  }
</style>
