<script lang="ts">
  import { ServerError, lines, request } from '../lib/api'
  import { ago, number } from '../lib/format'
  import { health } from '../lib/health.svelte'
  import Command from '../shell/Command.svelte'

  const last = $derived(health.now?.backup)
  const archive = $derived(health.now?.archive)
  const alarms = $derived(health.now?.alarms?.filter((a) => a.message.startsWith('the archive')) ?? [])
  let typed = $state<string>()
  const repo = $derived(typed ?? (archive?.repo || last?.repo || 'file:///var/backups/miracledb'))
  const flags = $derived(`--repo ${shell(repo)}` + (archive?.encrypted && repo === archive.repo ? ' --repo-key-file KEY' : ''))

  interface Event {
    bytes_done?: number
    bytes_total?: number
    done?: number
    total?: number
    backup?: { id: string }
    error?: string
    hint?: string
  }
  let running = $state(false)
  let progress = $state.raw<Event>()
  let fault = $state('')

  async function make(e: SubmitEvent): Promise<void> {
    e.preventDefault()
    running = true
    fault = ''
    progress = undefined
    try {
      const answer = await request('/v1/backups', { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ repo }) })
      for await (const line of lines(answer)) {
        progress = JSON.parse(line) as Event
        if (progress.error) fault = [progress.error, progress.hint].filter(Boolean).join('\n')
      }
      if (!progress?.backup && !fault) fault = 'The response was interrupted: list the backups to see whether it was created.'
      await health.refresh()
    } catch (err) {
      fault = err instanceof ServerError ? [err.fault.message, err.fault.hint].filter(Boolean).join('\n') : 'The server did not answer.'
    }
    running = false
  }
  function shell(s: string): string {
    return /^[\w@%+=:,./-]+$/.test(s) ? s : "'" + s.replaceAll("'", "'\\''") + "'"
  }
  /** second is a time in UTC, rounded so that it stays inside the range. */
  function second(time: string, round: (ms: number) => number): string {
    return new Date(round(Date.parse(time) / 1000) * 1000).toISOString().replace('.000', '')
  }
</script>

<section>
  {#if archive}
    {#if archive.from && archive.until}
      <p class="big">Any moment from <b>{second(archive.from, Math.ceil)}</b> to <b>{second(archive.until, Math.floor)}</b> can be restored.</p>
      <p>{archive.lag_seconds === 0 ? 'The archive has every commit.' : `The archive is ${number(Math.ceil(archive.lag_seconds))} s behind.`} Its last snapshot was taken {ago(archive.snapshot ?? archive.from)}.</p>
    {:else}
      <p class="big">The archive has no snapshot yet, so nothing can be restored from it.</p>
    {/if}
    <p class="dim">{archive.repo}{archive.encrypted ? ' (encrypted)' : ''}</p>
    {#each alarms as alarm (alarm.message)}<p class="bad" role="alert">{[alarm.message, alarm.hint].filter(Boolean).join('\n')}</p>{/each}
  {:else if last}
    <p class="big">The last backup covers writes up to <b>{ago(last.until)}</b>.</p>
    <p class="dim">{last.id} in {last.repo}</p>
  {:else if health.now}
    <p class="big">No backup yet.</p>
  {/if}

  <form onsubmit={make}>
    <label>
      Repository path on the server
      <input value={repo} oninput={(e) => (typed = e.currentTarget.value)} required spellcheck="false" />
    </label>
    <button class="go" disabled={running}>Back up now</button>
  </form>
  {#if running && progress?.total}
    <p role="status"><progress max={progress.total} value={progress.done}></progress> {number(progress.done ?? 0)} of {number(progress.total)} appends</p>
  {:else if running && progress?.bytes_total}
    <p role="status"><progress max={progress.bytes_total} value={progress.bytes_done}></progress> Copying the snapshot</p>
  {:else if running}
    <p role="status" class="dim">Reading the log…</p>
  {:else if progress?.backup}
    <p role="status">Done: {progress.backup.id}</p>
  {/if}
  {#if fault}<p class="bad" role="alert">{fault}</p>{/if}

  <h2>List the backups</h2>
  <Command text="miracledb backup list {flags}" />
  <h2>Verify the repository</h2>
  <Command text="miracledb backup verify {flags}" />
  <h2>Restore into a new directory, then serve it</h2>
  <Command text="miracledb restore {flags} --data ./restored --to-latest" />
  {#if archive?.until}<Command text="miracledb restore {flags} --data ./restored --to-timestamp {second(archive.until, Math.floor)}" />{/if}
  <Command text="miracledb serve --data ./restored" />
  <p class="dim">The copy does not have this server's options. Add those that it needs, such as --secure and --tls-cert.</p>
</section>

<style>
  section {
    height: 100%;
    overflow: auto;
    padding: 20px 24px;
  }
  section > :global(*) {
    max-width: 720px;
  }
  .big {
    font-size: 15px;
  }
  p {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  form {
    display: flex;
    align-items: end;
    gap: 8px;
    margin: 20px 0 12px;
  }
  label {
    display: grid;
    gap: 4px;
    flex: 1;
    color: var(--dim);
  }
  input {
    color: var(--ink);
    background: var(--panel);
  }
  h2 {
    margin: 22px 0 6px;
    font-weight: 600;
  }
  section > :global(.command + .command) {
    margin-top: 6px;
  }
</style>
