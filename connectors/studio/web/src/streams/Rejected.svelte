<script lang="ts">
  import { table } from '../lib/api'
  import { past } from '../lib/past.svelte'
  import { full } from '../lib/schema.svelte'
  import type { Relation } from '../lib/schema.svelte'
  import Produce from './Produce.svelte'
  import { clock } from './records'

  let { relation }: { relation: Relation } = $props()

  interface Row {
    reason: string
    key: string | null
    value: string | null
    place: string
    time: string
  }
  let rows = $state.raw<Row[]>()
  let fault = $state('')
  let again = $state.raw<Row>()

  const name = $derived(full({ schema: relation.schema, name: relation.name + '__rejected' }))
  const total = $derived(relation.rejected)
  $effect(() => {
    void total // read again when there are more
    table(`SELECT reason, _key, _value, _partition, _offset, _timestamp FROM ${name} ORDER BY _timestamp DESC, _offset DESC LIMIT 200`).then(
      (t) =>
        (rows = t.rows.map((r) => ({
          reason: String(r[0]),
          key: r[1] as string | null,
          value: r[2] as string | null,
          place: `${r[3]}/${r[4]}`,
          time: clock(String(r[5]).replace(' ', 'T')),
        }))),
      (err: Error) => (fault = err.message),
    )
  })
</script>

<div class="rejected">
  {#if fault}<p class="bad" role="alert">{fault}</p>{/if}
  {#if rows?.length}
    <p class="dim">These records were rejected by {relation.name}. They are kept in {name}; correct one and write it again.</p>
    <ul>
      {#each rows as r (r.place)}
        <li>
          <div>
            <b class="warn">{r.reason}</b>
            <span class="dim num">{r.time}, partition/offset {r.place}</span>
            <pre>{r.value === null ? 'null' : r.value.slice(0, 600)}</pre>
          </div>
          <button disabled={!!past.at} onclick={() => (again = r)}>Correct and retry</button>
        </li>
      {/each}
    </ul>
  {:else if rows}
    <p class="dim">No rejected records. A record that does not fit appears here with the reason.</p>
  {/if}
</div>

{#if again}
  <Produce topic={relation.topic!} {relation} example={again} title="Write it again" onclose={() => (again = undefined)} />
{/if}

<style>
  .rejected {
    overflow: auto;
    padding: 12px 16px;
  }
  ul {
    margin: 8px 0 0;
    padding: 0;
    list-style: none;
  }
  li {
    display: flex;
    align-items: start;
    gap: 12px;
    padding: 10px 0;
    border-top: 1px solid var(--line);
  }
  li div {
    flex: 1;
    min-width: 0;
  }
  b {
    margin-right: 8px;
  }
  pre {
    margin: 4px 0 0;
    font: 12.5px/1.5 var(--mono);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
