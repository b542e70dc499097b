<script lang="ts">
  import { onMount } from 'svelte'
  import { ServerError } from '../lib/api'
  import { cluster, type Member } from '../lib/cluster.svelte'
  import { sleep } from '../lib/follow'
  import { duration } from '../lib/format'

  const s = $derived(cluster.now)
  const fault = $derived(cluster.fault)

  onMount(() => {
    let shown = true
    const poll = async () => {
      for (; shown; await sleep(1000)) if (!document.hidden) await cluster.refresh()
    }
    void poll()
    return () => (shown = false)
  })

  function page(m: Member): string {
    return `${m.addresses.https ? 'https' : 'http'}://${m.addresses.http}/cluster`
  }

  function lag(m: Member): string {
    if (!m.reachable || m.lag === null) return 'unknown'
    return m.lag === 0 ? 'none' : duration(m.lag * 1000)
  }
</script>

<section>
  {#if s}
    {#if fault}
      <div class="alarm error" role="alert">
        <b>Member {s.self}, which serves this page, does not answer.</b>
        <p>This is what it reported last. The HTTP addresses below lead to the same page on the other members.</p>
      </div>
    {/if}
    <div class={{ outdated: fault }}>
      <h1>{s.leader ? `Member ${s.leader} leads` : 'No leader'} <span class="dim">in term {s.term}</span></h1>
      <div class="scrolls">
        <table aria-label="Members">
          <thead>
            <tr><th>Member</th><th>Role</th><th>State</th><th class="lag">Lag</th><th>Position</th><th>PostgreSQL</th><th>Kafka</th><th>HTTP</th><th>Version</th></tr>
          </thead>
          <tbody>
            {#each s.members as m (m.id)}
              <tr class={{ leads: m.id === s.leader }}>
                <td class="num">{m.id} {#if m.id === s.self}<span class="dim">(this node)</span>{/if}</td>
                <td>{m.role}</td>
                <td class={{ bad: !m.reachable }}><span class={['dot', { down: !m.reachable }]}></span> {m.reachable ? 'up' : 'down'}</td>
                <td class={['num lag', { dim: lag(m) === 'unknown' }]}>{lag(m)}</td>
                <td class="num">{m.position}</td>
                <td class="mono">{m.addresses.postgresql}</td>
                <td class="mono">{m.addresses.kafka ?? m.addresses.kafka_tls}</td>
                <td class="mono">{#if m.addresses.http}<a href={page(m)}>{m.addresses.http}</a>{/if}</td>
                <td>{m.version}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      </div>
      <p class="dim note">The leader takes all writes. Lag is the age of the oldest commit that a member's tables lack.</p>
      {#each s.warnings as w (w.message)}
        <div class={['alarm', w.severity]} role="alert">
          <b>{w.message}</b>
          {#if w.hint}<p>{w.hint}</p>{/if}
        </div>
      {/each}
    </div>
  {:else if fault instanceof ServerError}
    <p role="status">{fault.message}</p>
    {#if fault.fault.hint}<p class="dim">{fault.fault.hint}</p>{/if}
  {/if}
</section>

<style>
  section {
    height: 100%;
    overflow: auto;
    padding: 20px 24px;
  }
  h1 {
    margin-bottom: 12px;
    font-size: 17px;
    font-weight: 600;
  }
  h1 span {
    font-weight: 400;
  }
  .outdated {
    opacity: 0.65;
  }
  .scrolls {
    overflow-x: auto;
  }
  table {
    border-collapse: collapse;
    white-space: nowrap;
  }
  th {
    text-align: left;
    font-weight: 400;
    color: var(--dim);
  }
  th,
  td {
    padding: 6px 10px;
    border-bottom: 1px solid var(--line);
  }
  .lag {
    min-width: 80px;
    text-align: right;
  }
  .leads {
    background: var(--soft);
  }
  .dot.down {
    background: var(--bad);
  }
  a {
    color: var(--accent);
  }
  .note {
    margin: 10px 0 20px;
  }
  .alarm {
    margin-bottom: 10px;
    padding: 10px 14px;
    border-left: 3px solid var(--warn);
    background: var(--past);
    overflow-wrap: anywhere;
  }
  .alarm.error {
    border-color: var(--bad);
    background: var(--badsoft);
  }
</style>
