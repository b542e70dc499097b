<script lang="ts">
  import { ago, bytes, count, plural } from '../lib/format'
  import { health } from '../lib/health.svelte'
  import { root } from '../lib/root'
  import { path } from '../lib/router.svelte'

  const h = $derived(health.now)
  const used = $derived(h ? 1 - h.disk.free_bytes / h.disk.total_bytes : 0)
</script>

{#if h}
  <section>
    {#each h.alarms ?? [] as a (a.message)}
      <div class={['alarm', a.severity]} role="alert">
        <b>{a.message}</b>
        {#if a.hint}<p>{a.hint}</p>{/if}
      </div>
    {:else}
      <p class="fine"><span class="dot"></span> No alarms.</p>
    {/each}
    {#each (h.open ?? []).filter((o) => !h.alarms?.some((a) => a.message === o.message)) as o (o.message)}
      <p class="dim">Not secured: {o.message}. {o.hint}</p>
    {/each}

    <div class="cards">
      <div>
        <h2>Listeners</h2>
        <table>
          <tbody>
            {#each h.doors ?? [] as d (d.name)}
              <tr><th>{d.name}</th><td class="mono">{d.address}</td><td class="num dim">{d.connections === undefined ? '' : plural(d.connections, 'connection')}</td></tr>
            {/each}
          </tbody>
        </table>
      </div>
      <div>
        <h2>Server</h2>
        <table>
          <tbody>
            <tr><th>Version</th><td>{h.version}</td></tr>
            <tr><th>Running since</th><td>{new Date(h.started).toLocaleString()}</td></tr>
            <tr><th>Memory</th><td class="num">{bytes(h.memory_bytes)}</td></tr>
            <tr>
              <th>Disk</th>
              <td class="num">
                <meter min="0" max="1" high="0.9" value={used} aria-label="Disk used"></meter>
                {Math.round(used * 100)} % used, {bytes(h.disk.free_bytes)} free{h.disk.path && ' at ' + h.disk.path}
              </td>
            </tr>
            <tr><th>Last backup</th><td>{#if h.backup}<a href="{root}/backups">{ago(h.backup.until)}</a>{:else}<a href="{root}/backups">none yet</a>{/if}</td></tr>
          </tbody>
        </table>
      </div>
    </div>

    <h2>Consumer groups</h2>
    {#if h.groups?.length}
      <table class="groups">
        <thead><tr><th>Group</th><th>Members</th><th>Lag</th><th>Topics</th></tr></thead>
        <tbody>
          {#each h.groups as g (g.group)}
            <tr>
              <td>{g.group}</td>
              <td class="num">{g.members}</td>
              <td class={['num', { warn: g.lag > 0 && !g.members }]}>{count(g.lag)} records</td>
              <td>
                {#each g.topics ?? [] as t (t.topic)}<a href={path('streams', t.topic)}>{t.topic}</a> <span class="dim num">(lag {count(t.lag)})</span>{' '}{/each}
              </td>
            </tr>
          {/each}
        </tbody>
      </table>
    {:else}
      <p class="dim">No Kafka consumer has joined a group.</p>
    {/if}
  </section>
{/if}

<style>
  section {
    height: 100%;
    overflow: auto;
    padding: 20px 24px;
  }
  .alarm {
    margin-bottom: 10px;
    padding: 10px 14px;
    border-left: 3px solid var(--warn);
    background: var(--past);
  }
  .alarm.error {
    border-color: var(--bad);
    background: var(--badsoft);
  }
  .fine {
    font-size: 15px;
  }
  h2 {
    margin: 24px 0 8px;
    font-weight: 600;
  }
  .cards {
    display: flex;
    flex-wrap: wrap;
    gap: 0 64px;
  }
  table {
    border-collapse: collapse;
  }
  th {
    text-align: left;
    font-weight: 400;
    color: var(--dim);
  }
  th,
  td {
    padding: 4px 20px 4px 0;
    border-bottom: 1px solid var(--line);
  }
  a {
    color: var(--accent);
  }
  meter {
    width: 80px;
    vertical-align: middle;
  }
</style>
