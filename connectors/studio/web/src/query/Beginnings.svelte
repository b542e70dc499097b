<script lang="ts">
  import { health } from '../lib/health.svelte'
  import { go } from '../lib/router.svelte'
  import { sample } from '../lib/sample.svelte'
  import Command from '../shell/Command.svelte'
  import FileDrop from './FileDrop.svelte'

  let fault = $state('')
  let busy = $state(false)

  async function begin(): Promise<void> {
    busy = true
    fault = ''
    try {
      await sample.start()
      go('/relations/public/flights')
    } catch (err) {
      fault = (err as Error).message
    }
    busy = false
  }
  const kafka = $derived(health.address('kafka') || '127.0.0.1:9092')
  const pg = $derived((health.address('postgres') || '127.0.0.1:5432').split(':'))
</script>

<section>
  <h1>This database is empty. Three ways to begin:</h1>
  <div class="ways">
    <div>
      <h2>Try the sample</h2>
      <p class="dim">Real US flights, written to a stream a few hundred a second while this page is open.</p>
      <button class="go" disabled={busy} onclick={begin}>Start the flights</button>
      {#if fault}<p class="bad" role="alert">{fault}</p>{/if}
    </div>
    <div>
      <h2>Import a file</h2>
      <FileDrop />
    </div>
    <div>
      <h2>Connect a client</h2>
      <p class="dim">A Kafka producer, or psql and any PostgreSQL driver:</p>
      <Command text={`echo '{"page":"/home"}' | kcat -b ${kafka} -P -t clicks`} />
      <Command text={`psql -h ${pg.slice(0, -1).join(':')} -p ${pg.at(-1)} -U miracledb`} />
    </div>
  </div>
</section>

<style>
  section {
    overflow: auto;
    padding: 24px;
  }
  h1 {
    font-size: 15px;
  }
  .ways {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(260px, 100%), 1fr));
    gap: 24px 40px;
    max-width: 1200px;
    margin-top: 20px;
  }
  .ways > div {
    display: grid;
    align-content: start;
    justify-items: start;
    gap: 10px;
    min-width: 0;
  }
  .ways > div > :global(.command) {
    width: 100%;
  }
  h2 {
    font-weight: 600;
  }
</style>
