<script lang="ts">
  import { json } from '../lib/api'
  import { follow } from '../lib/follow'
  import { count } from '../lib/format'
  import { root } from '../lib/root'
  import { go, path, route } from '../lib/router.svelte'
  import { schema } from '../lib/schema.svelte'
  import { tabs } from '../query/tabs.svelte'
  import Records from './Records.svelte'

  interface Topic {
    topic: string
    partitions: number
    records: number
    relation?: string
    kind?: string
    internal?: boolean
  }
  let topics = $state.raw<Topic[]>([])
  let loaded = $state(false)
  let internal = $state(false)

  $effect(() => {
    let on = true
    void follow(
      () => on,
      async () => {
        topics = (await json<{ topics: Topic[] }>('/v1/topics')).topics
        loaded = true
        await new Promise((done) => setTimeout(done, 1500))
      },
    )
    return () => (on = false)
  })

  const name = $derived(route.parts[1])
  const topic = $derived(topics.find((t) => t.topic === name))
  const shown = $derived(topics.filter((t) => internal || !t.internal))
  const relation = $derived(schema.relations.find((r) => r.topic === name))

  const example = `CREATE TABLE clicks (
  "user" text,
  page text,
  ms integer
) WITH (append_only);`
</script>

{#if name}
  <section>
    <header>
      <a href="{root}/streams" aria-label="All topics">←</a>
      <h1>{name}</h1>
      {#if topic}<span class="dim num">{count(topic.records)} records, {topic.partitions} {topic.partitions === 1 ? 'partition' : 'partitions'}</span>{/if}
      <span class="grow"></span>
      {#if relation}<a class="button" href={path('relations', relation.schema, relation.name)}>Open the {relation.kind}</a>{/if}
    </header>
    <div class="fill">
      {#if topic}{#key name}<Records topic={name} {relation} partitions={topic.partitions} />{/key}
      {:else if loaded}<p class="dim note">There is no topic {name}.</p>{/if}
    </div>
  </section>
{:else}
  <section>
    <header>
      <h1>Streams and other topics</h1>
      <span class="grow"></span>
      <label class="dim"><input type="checkbox" bind:checked={internal} /> internal topics</label>
      <button onclick={() => (tabs.open(example, 'New stream'), go('/'))}>New stream</button>
    </header>
    <div class="fill list">
      {#if shown.length}
        <table>
          <thead><tr><th>Topic</th><th class="n">Records</th><th class="n">Partitions</th><th>Read as</th></tr></thead>
          <tbody>
            {#each shown as t (t.topic)}
              <tr>
                <td><a href={path('streams', t.topic)}>{t.topic}</a></td>
                <td class="n num">{count(t.records)}</td>
                <td class="n num">{t.partitions}</td>
                <td class="dim">{t.kind === 'raw' ? 'records without a schema' : (t.kind ?? '')}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      {:else if loaded}
        <p class="dim note">No topics yet. A Kafka producer creates one by writing to it.</p>
      {/if}
    </div>
  </section>
{/if}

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
  h1 {
    font-size: 15px;
    overflow-wrap: anywhere;
  }
  .fill {
    flex: 1;
    min-height: 0;
  }
  .list {
    overflow: auto;
    padding: 4px 16px 16px;
  }
  .note {
    padding: 24px 16px;
  }
  table {
    border-collapse: collapse;
  }
  th {
    text-align: left;
    font-weight: 600;
  }
  th,
  td {
    padding: 5px 28px 5px 0;
    border-bottom: 1px solid var(--line);
  }
  .n {
    text-align: right;
  }
  td a {
    color: var(--accent);
  }
</style>
