<script lang="ts">
  import { onMount } from 'svelte'
  import DiagramPage from './graph/DiagramPage.svelte'
  import PipelinePage from './graph/PipelinePage.svelte'
  import { cluster } from './lib/cluster.svelte'
  import { sleep } from './lib/follow'
  import { count } from './lib/format'
  import { root } from './lib/root'
  import { route } from './lib/router.svelte'
  import { refresh, schema } from './lib/schema.svelte'
  import { ago, bytes } from './lib/format'
  import { health } from './lib/health.svelte'
  import { me } from './lib/me.svelte'
  import { past } from './lib/past.svelte'
  import { sample } from './lib/sample.svelte'
  import { signIn } from './lib/api'
  import BackupsPage from './server/BackupsPage.svelte'
  import ChangesPage from './server/ChangesPage.svelte'
  import ClusterPage from './server/ClusterPage.svelte'
  import HealthPage from './server/HealthPage.svelte'
  import Past from './shell/Past.svelte'
  import SignIn from './shell/SignIn.svelte'
  import StreamsPage from './streams/StreamsPage.svelte'
  import { history } from './query/history.svelte'
  import ImportPage from './query/ImportPage.svelte'
  import QueryPage from './query/QueryPage.svelte'
  import RelationPage from './relation/RelationPage.svelte'
  import Keys from './shell/Keys.svelte'
  import Sidebar from './shell/Sidebar.svelte'

  const pages = $derived([
    { path: '', title: 'Query' },
    { path: 'streams', title: 'Streams' },
    { path: 'import', title: 'Import' },
    { path: 'pipeline', title: 'Pipeline' },
    { path: 'diagram', title: 'Diagram' },
    { path: 'cdc', title: 'CDC' },
    { path: 'backups', title: 'Backups' },
    { path: 'health', title: 'Health' },
    ...(cluster.now ? [{ path: 'cluster', title: 'Cluster' }] : []),
  ])

  let sidebar = $state<Sidebar>()
  let reached = $state(true)
  let drawer = $state(false)
  let keysShown = $state(false)
  let stranger = $state(false)
  // The pages wait until it is known whose tabs they show.
  let introduced = $state(false)
  signIn.needed = () => (stranger = true)
  const page = $derived(route.parts[0] ?? '')

  onMount(() => {
    let on = true
    let looks = 0
    const look = async () => {
      while (on) {
        const began = performance.now()
        if (!document.hidden && !stranger) {
          await refresh().then(
            () => (reached = true),
            () => (reached = false),
          )
        }
        // A server that needs long is asked less often. The second look soon after the first gives the rates.
        await sleep(Math.max(looks++ ? 2000 : 1000, (performance.now() - began) * 3))
      }
    }
    void look()
    const rest = () => {
      if (document.hidden || stranger) return
      health.refresh().catch(() => {}) // the header tells that the server is away
      history.refresh().catch(() => {})
    }
    me.refresh()
      .catch(() => {}) // the tabs are then not stored
      .finally(() => (introduced = true))
    void cluster.refresh() // whether there is one
    rest()
    const timer = setInterval(rest, 10_000)
    return () => ((on = false), clearInterval(timer))
  })

  $effect(() => {
    void route.parts
    drawer = false
  })

  function keys(e: KeyboardEvent): void {
    const typing = (e.target as Element).closest?.('input, textarea, select, [contenteditable]')
    if (typing || e.ctrlKey || e.metaKey || e.altKey) return
    if (e.key === '/') {
      drawer = true
      sidebar?.focus()
    } else if (e.key === '?') keysShown = true
    else return
    e.preventDefault()
  }

  function theme(): void {
    const dark = getComputedStyle(document.documentElement).colorScheme === 'dark' || (!document.documentElement.dataset.theme && matchMedia('(prefers-color-scheme: dark)').matches)
    document.documentElement.dataset.theme = dark ? 'light' : 'dark'
    try {
      localStorage.setItem('miracledb.theme', document.documentElement.dataset.theme)
    } catch {
      // Not kept.
    }
  }
</script>

<svelte:window onkeydown={keys} />

{#if stranger}
  <SignIn ondone={() => location.reload()} />
{:else if introduced}
<div class={['app', { drawer, past: past.at }]}>
  <header>
    <button class="plain menu" aria-label="Tables and queries" aria-expanded={drawer} onclick={() => (drawer = !drawer)}>☰</button>
    <a class="brand" href="{root}/">MiracleDB</a>
    <nav aria-label="Pages">
      {#each pages as p (p.path)}
        <a href="{root}/{p.path}" aria-current={p.path === page ? 'page' : undefined}>{p.title}</a>
      {/each}
    </nav>
    <span class="grow"></span>
    {#if sample.running}<button class="plain" title="This page is writing the flights sample" onclick={() => sample.stop()}>Stop the flights</button>{/if}
    <Past />
    {#if !reached}
      <span class="warn" role="status">The server is unreachable. Retrying…</span>
    {:else if schema.rate >= 0}
      <span class="num rate" title="Records written to streams"><span class={['dot', { still: schema.rate < 0.5 }]}></span> {count(schema.rate)} events/s</span>
    {/if}
    <button class="plain small" aria-label="Light or dark" title="Light or dark" onclick={theme}>◐</button>
    <button class="plain small" aria-label="Keys" title="Keys" onclick={() => (keysShown = true)}>?</button>
  </header>
  <Sidebar bind:this={sidebar} {pages} {page} />
  <main>
    {#if page === 'relations'}
      {#key route.parts[1] + '/' + route.parts[2]}<RelationPage />{/key}
    {:else if page === 'import'}
      <ImportPage />
    {:else if page === 'pipeline'}
      <PipelinePage />
    {:else if page === 'diagram'}
      <DiagramPage />
    {:else if page === 'streams'}
      <StreamsPage />
    {:else if page === 'cdc'}
      <ChangesPage />
    {:else if page === 'backups'}
      <BackupsPage />
    {:else if page === 'health'}
      <HealthPage />
    {:else if page === 'cluster'}
      <ClusterPage />
    {:else if page === 'api'}
      {#await import('./server/ApiPage.svelte') then { default: ApiPage }}<ApiPage />{/await}
    {:else}
      <QueryPage />
    {/if}
  </main>
  <footer>
    {#if health.now}
      {#each health.now.doors ?? [] as d (d.name)}
        {#if d.name !== 'HTTP'}<span class="listener"><span class={['dot', { still: !reached }]}></span> {d.name} {d.address}</span>{/if}
      {/each}
      <span class="grow"></span>
      {#if health.now.alarms?.length}<a class="warn" href="{root}/health">{health.now.alarms[0].message}</a>{/if}
      {#if me.now?.by === 'session'}<span>{me.now.user} <button class="link" onclick={() => me.leave()}>Sign out</button></span>{/if}
      <a href="{root}/backups">{health.now.archive?.until ? 'Archived ' + ago(health.now.archive.until) : health.now.backup ? 'Last backup ' + ago(health.now.backup.until) : 'No backup yet'}</a>
      <a href="{root}/health">{bytes(health.now.disk.free_bytes)} free</a>
      <a href="{root}/api">HTTP API</a>
    {/if}
  </footer>
</div>
{/if}
{#if keysShown}<Keys onclose={() => (keysShown = false)} />{/if}

<style>
  .app {
    display: grid;
    height: 100%;
    grid-template: 44px minmax(0, 1fr) 26px / 232px minmax(0, 1fr);
  }
  header {
    grid-column: 1 / 3;
    display: flex;
    align-items: center;
    gap: 12px;
    padding: 0 14px;
    border-bottom: 1px solid var(--line);
    background: var(--panel);
    min-width: 0;
  }
  .past header {
    background: var(--past);
  }
  footer {
    grid-column: 1 / -1;
    display: flex;
    align-items: center;
    gap: 18px;
    padding: 0 14px;
    border-top: 1px solid var(--line);
    background: var(--panel);
    color: var(--dim);
    font-size: 11.5px;
    white-space: nowrap;
    overflow: hidden;
  }
  footer .warn {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .link {
    padding: 0 4px;
    border: 0;
    background: none;
    color: var(--accent);
  }
  .brand {
    font-size: 14px;
    font-weight: 700;
  }
  header nav {
    display: flex;
    gap: 2px;
    min-width: 0;
    overflow-x: auto;
    scrollbar-width: none;
  }
  header nav a {
    padding: 5px 10px;
    border-radius: 6px;
    color: var(--dim);
  }
  header nav a:hover {
    color: var(--ink);
  }
  header [aria-current] {
    background: var(--soft);
    color: var(--accent);
    font-weight: 600;
  }
  .rate {
    white-space: nowrap;
  }
  .dot.still {
    background: var(--faint);
  }
  .small {
    padding: 4px 6px;
    color: var(--dim);
  }
  .menu {
    display: none;
    padding: 4px 6px;
  }
  main {
    min-width: 0;
    min-height: 0;
  }
  @media (min-width: 1800px) {
    .app {
      grid-template-columns: 300px minmax(0, 1fr);
    }
  }
  @media (max-width: 820px) {
    .app {
      grid-template-columns: minmax(0, 1fr);
    }
    header {
      grid-column: 1;
      gap: 8px;
      padding: 0 8px;
    }
    .menu {
      display: inline-flex;
    }
    .app > :global(.side) {
      position: fixed;
      inset: 44px auto 26px 0;
      z-index: 5;
      width: min(300px, 86vw);
      visibility: hidden;
    }
    .app.drawer > :global(.side) {
      visibility: visible;
    }
  }
  @media (max-width: 560px) {
    header nav,
    .listener,
    .rate {
      display: none;
    }
  }
</style>
