<script lang="ts">
  import { count, lag } from '../lib/format'
  import { root } from '../lib/root'
  import { go, path, route } from '../lib/router.svelte'
  import { schema } from '../lib/schema.svelte'
  import type { Kind, Relation } from '../lib/schema.svelte'
  import { history } from '../query/history.svelte'
  import { tabs } from '../query/tabs.svelte'

  /** phones have the pages here, as their bar is too narrow */
  let { pages, page }: { pages: { path: string; title: string }[]; page: string } = $props()

  let wanted = $state('')
  let field: HTMLInputElement
  let list: HTMLElement

  export function focus(): void {
    field.focus()
    field.select()
  }

  const most = 60 // of a group: more are found by typing

  const groups: { title: string; kinds: Kind[]; sign: string }[] = [
    { title: 'Live views', kinds: ['materialized view'], sign: '◉' },
    { title: 'Streams', kinds: ['stream', 'raw'], sign: '≋' },
    { title: 'Tables', kinds: ['table'], sign: '▤' },
    { title: 'Views', kinds: ['view'], sign: '◇' },
  ]

  const words = $derived(wanted.toLowerCase().split(/\s+/).filter(Boolean))
  function matches(...texts: string[]): boolean {
    return words.every((w) => texts.some((t) => t.toLowerCase().includes(w)))
  }
  const found = $derived(
    groups.map((g) => ({
      ...g,
      relations: schema.relations.filter(
        (r) => g.kinds.includes(r.kind) && (!words.length || matches(r.schema, r.name, ...(r.columns ?? []).map((c) => c.name))),
      ),
    })),
  )
  const saved = $derived(history.saved.filter((s) => !words.length || matches(s.name, s.sql)))
  const ran = $derived(history.entries.filter((e) => !words.length || matches(e.sql)).slice(0, words.length ? 50 : 12))
  const nothing = $derived(words.length && !saved.length && !ran.length && found.every((g) => !g.relations.length))

  function open(sql: string, name?: string): void {
    tabs.open(sql, name)
    go('/')
  }

  // Arrows move from the field through what was found.
  function keys(e: KeyboardEvent): void {
    if (e.key !== 'ArrowDown' && e.key !== 'ArrowUp') return
    const all = [field, ...list.querySelectorAll<HTMLElement>('.entry')].filter((e) => e.offsetParent)
    const i = all.indexOf(document.activeElement as HTMLInputElement)
    all[Math.max(0, Math.min(all.length - 1, i + (e.key === 'ArrowDown' ? 1 : -1)))]?.focus()
    e.preventDefault()
  }

  function measure(r: Relation): string {
    if (r.kind === 'materialized view') return lag(r.lag_ms ?? 0)
    return r.rows === undefined ? '' : count(r.rows)
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_element_interactions -->
<nav class="side" aria-label="Database" onkeydown={keys}>
  <div class="find">
    <input bind:this={field} bind:value={wanted} type="search" placeholder="Find anything" aria-label="Find a table, column or query" />
    <kbd aria-hidden="true">/</kbd>
  </div>
  <div class="list" bind:this={list}>
    <div class="pages">
      {#each pages as p (p.path)}<a class={['entry', { on: p.path === page }]} aria-current={p.path === page ? 'page' : undefined} href="{root}/{p.path}">{p.title}</a>{/each}
    </div>
    {#each found as g (g.title)}
      {#if g.relations.length}
        <h2>{g.title}</h2>
        {#each g.relations.slice(0, most) as r (r.schema + '.' + r.name)}
          {const on = $derived(route.parts[1] === r.schema && route.parts[2] === r.name)}
          <a class={['entry', { on }]} aria-current={on ? 'page' : undefined} href={path('relations', r.schema, r.name)} title={r.comment ?? r.name}>
            <i aria-hidden="true">{g.sign}</i>
            <span class="cut">{r.schema === 'public' ? r.name : r.schema + '.' + r.name}</span>
            {#if r.stopped}<small class="bad" title={r.stopped}>error</small>
            {:else if r.rejected}<small class="warn num">{count(r.rejected)} rejected</small>
            {:else}<small class="num" title={r.kind === 'materialized view' ? 'Lag' : 'Rows'}>{measure(r)}</small>{/if}
          </a>
        {/each}
        {#if g.relations.length > most}<p class="dim">and {g.relations.length - most} more: type a part of the name</p>{/if}
      {/if}
    {/each}
    {#if saved.length}
      <h2>Saved</h2>
      {#each saved as s (s.name)}
        <div class="both">
          <button class="plain entry" onclick={() => open(s.sql, s.name)} title={s.sql}><i aria-hidden="true">☆</i><span class="cut">{s.name}</span></button>
          <button class="plain forget" aria-label="Delete {s.name}" onclick={() => confirm(`Delete the saved query “${s.name}”?`) && history.forget(s.name)}>×</button>
        </div>
      {/each}
    {/if}
    {#if ran.length}
      <h2>History</h2>
      {#each ran as e (e.id)}
        <button class="plain entry" onclick={() => open(e.sql)} title={e.sql}>
          <i aria-hidden="true" class={{ bad: e.error }}>{e.error ? '!' : '↺'}</i><span class="cut">{e.sql.slice(0, 200).replace(/\s+/g, ' ')}</span>
        </button>
      {/each}
    {/if}
    {#if nothing}<p class="dim">No matches.</p>{/if}
  </div>
</nav>

<style>
  .side {
    display: flex;
    flex-direction: column;
    min-height: 0;
    padding: 10px 0 0 8px;
    border-right: 1px solid var(--line);
    background: var(--panel);
  }
  .find {
    position: relative;
    margin-right: 8px;
  }
  .find input {
    width: 100%;
  }
  .find kbd {
    position: absolute;
    right: 8px;
    top: 7px;
  }
  .find input:focus + kbd {
    display: none;
  }
  .list {
    flex: 1;
    overflow-y: auto;
    padding: 0 8px 12px 0;
    scrollbar-width: thin;
  }
  .pages {
    display: none;
    grid-template-columns: 1fr 1fr;
    margin-top: 8px;
  }
  .pages a {
    padding: 7px 6px;
  }
  @media (max-width: 560px) {
    .pages {
      display: grid;
    }
  }
  h2 {
    margin: 12px 6px 4px;
    font-size: 11px;
    font-weight: 600;
    color: var(--dim);
  }
  .entry {
    display: flex;
    align-items: center;
    gap: 7px;
    width: 100%;
    padding: 3px 6px;
    border: 0;
    border-radius: 5px;
    text-align: left;
  }
  .entry:hover,
  .entry.on {
    background: var(--soft);
  }
  i {
    flex: none;
    width: 13px;
    text-align: center;
    font-style: normal;
    color: var(--dim);
  }
  small {
    flex: none;
    margin-left: auto;
    font-size: 11px;
    color: var(--dim);
  }
  small.warn {
    color: var(--warn);
  }
  small.bad,
  i.bad {
    color: var(--bad);
  }
  .both {
    display: flex;
  }
  .both .entry {
    min-width: 0;
  }
  .forget {
    padding: 0 6px;
    color: var(--dim);
    opacity: 0;
  }
  .both:hover .forget,
  .forget:focus-visible {
    opacity: 1;
  }
  p {
    padding: 6px;
    font-size: 12px;
  }
</style>
