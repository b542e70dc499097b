<script lang="ts">
  import { onMount } from 'svelte'
  import { told } from '../lib/api'
  import { readChanges, type Changes } from '../lib/changes'
  import { sleep } from '../lib/follow'
  import { bytes, count, duration, plural } from '../lib/format'
  import { path } from '../lib/router.svelte'

  let now = $state.raw<Changes>()
  let fault = $state('')

  onMount(() => {
    let shown = true
    const poll = async () => {
      for (; shown; await sleep(1000)) {
        if (document.hidden) continue
        try {
          now = await readChanges()
          fault = ''
        } catch (err) {
          fault = told(err)
        }
      }
    }
    void poll()
    return () => (shown = false)
  })

  const lag = (seconds: number | null) => (seconds === null ? 'unknown' : seconds === 0 ? 'none' : duration(seconds * 1000))
</script>

{#snippet status(state: string)}
  {const failed = $derived(state === 'error' || state === 'failing')}
  <span class={{ bad: failed }}><span class={['dot', { down: failed, still: !failed && state !== 'streaming' && state !== 'copying' }]}></span> {state}</span>
{/snippet}

<section>
  {#if fault}<p class="alarm error" role="alert">{now ? 'This page is out of date: ' : ''}{fault}</p>{/if}
  {#if now}
    <h1>Subscriptions <span class="dim">from PostgreSQL</span></h1>
    {#each now.subscriptions as s (s.name)}
      <article aria-label="Subscription {s.name}">
        <h2>
          {s.name}
          {@render status(s.state)}
          <span class="dim num">lag: {lag(s.lag_seconds)}{s.retained_bytes === null ? '' : `, ${bytes(s.retained_bytes)} of WAL retained on the source`}</span>
        </h2>
        {#if s.error}<p class="alarm error" role="alert">{s.error}</p>{/if}
        {#each s.alarms ?? [] as alarm (alarm)}<p class="alarm" role="alert">{alarm}</p>{/each}
        {#if s.hint}<p class="dim">{s.hint}</p>{/if}
        {#if s.tables}
          <table>
            <thead><tr><th>Table</th><th>State</th><th class="right">Rows copied</th><th></th></tr></thead>
            <tbody>
              {#each s.tables as t (t.schema + '.' + t.name)}
                <tr>
                  <td><a href={path('relations', t.schema, t.name)}>{t.schema === 'public' ? t.name : `${t.schema}.${t.name}`}</a></td>
                  <td class={{ bad: t.differs }}>{t.differs ? 'may differ from the source' : t.state}</td>
                  <td class="num right">{count(t.copied)}</td>
                  <td class="dim">{t.differs ? t.alarm : t.left ? `about ${count(t.left)} left` : ''}</td>
                </tr>
              {/each}
            </tbody>
          </table>
        {/if}
      </article>
    {:else}
      <p class="dim">None. <code>CREATE SUBSCRIPTION</code> copies the tables of a PostgreSQL server and follows their changes.</p>
    {/each}

    <h1>Publications <span class="dim">to topics, webhooks and Iceberg</span></h1>
    {#each now.publications as p (p.name)}
      <article aria-label="Publication {p.name}">
        <h2>{p.name} {@render status(p.state)} <span class="dim num">lag: {lag(p.lag_seconds)}</span></h2>
        {#if p.error}<p class="alarm error" role="alert">{p.error}</p>{/if}
        {#if p.waiting_dead_letters}<p class="alarm" role="alert">{plural(p.waiting_dead_letters, 'dead letter')} to replay or discard</p>{/if}
        <dl>
          <dt>Relations</dt><dd>{p.tables?.join(', ') ?? 'none'}</dd>
          {#if p.format}<dt>Format</dt><dd>{p.format}</dd>{/if}
          {#if p.topic}<dt>Topic</dt><dd class="mono">{p.topic}</dd>{/if}
          {#if p.webhook}<dt>Webhook</dt><dd><span class="mono">{p.webhook}</span> <span class="dim num">{count(p.pending ?? 0)} pending</span></dd>{/if}
          {#if p.changes !== null}<dt>Changes</dt><dd class="num">{count(p.changes)}</dd>{/if}
        </dl>
      </article>
    {:else}
      <p class="dim">None. <code>CREATE PUBLICATION</code> sends the changes of tables, streams and views to other systems.</p>
    {/each}
  {/if}
</section>

<style>
  section {
    height: 100%;
    overflow: auto;
    padding: 20px 24px;
    overflow-wrap: anywhere;
  }
  h1 {
    margin-bottom: 12px;
    font-size: 17px;
    font-weight: 600;
  }
  h1:not(:first-child) {
    margin-top: 32px;
  }
  h2 {
    display: flex;
    flex-wrap: wrap;
    gap: 4px 16px;
    font-weight: 600;
  }
  h1 span,
  h2 span {
    font-weight: 400;
  }
  article {
    display: grid;
    gap: 8px;
    max-width: 1000px;
    margin-bottom: 12px;
    padding: 12px 14px;
    border: 1px solid var(--line);
    border-radius: 6px;
  }
  table {
    justify-self: start;
    border-collapse: collapse;
    overflow-wrap: normal;
  }
  th,
  dt {
    text-align: left;
    font-weight: 400;
    color: var(--dim);
  }
  th,
  td {
    padding: 3px 24px 3px 0;
    vertical-align: top;
  }
  .right {
    text-align: right;
    white-space: nowrap;
  }
  dl {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    gap: 3px 24px;
    margin: 0;
  }
  dd {
    margin: 0;
  }
  a {
    color: var(--accent);
  }
  .dot.down {
    background: var(--bad);
  }
  .dot.still {
    background: var(--faint);
  }
  .alarm {
    padding: 8px 12px;
    border-left: 3px solid var(--warn);
    background: var(--past);
  }
  .alarm.error {
    border-color: var(--bad);
    background: var(--badsoft);
  }
</style>
