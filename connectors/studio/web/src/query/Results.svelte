<script lang="ts">
  import { plural, text } from '../lib/format'
  import { past } from '../lib/past.svelte'
  import Graph from '../graph/Graph.svelte'
  import Chart from './Chart.svelte'
  import Grid from './Grid.svelte'
  import type { Controls } from './Grid.svelte'
  import { plan } from './plan'
  import type { Answer, Run } from './run.svelte'

  interface Props {
    run: Run | undefined
    drawn?: boolean
    /** the answer that is shown */
    shown?: Answer
    controls?: Controls
  }
  let { run, drawn = false, shown = $bindable(), controls }: Props = $props()

  let chosen = $state(0)
  // The last answer with columns is what most people ran the text for.
  $effect(() => {
    if (run) chosen = -1
  })
  const answers = $derived(run?.answers ?? [])
  const at = $derived(chosen >= 0 && chosen < answers.length ? chosen : Math.max(0, answers.findLastIndex((a) => a.columns.length)))
  const answer = $derived(answers[at])
  const count = $derived(run && answer ? (run.arrived, answer.rows.length) : 0)
  $effect(() => {
    shown = answer
  })
  // A little later than the server says, as its past moves on.
  const earliest = $derived.by(() => {
    const said = /earliest is (\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)\S*Z/.exec(run?.fault?.detail ?? '')
    return said ? new Date(Date.parse(`${said[1]}T${said[2]}Z`) + 5000).toISOString() : ''
  })
  const explained = $derived(answer?.columns.length === 1 && answer.columns[0].name === 'QUERY PLAN' && answer.stats ? plan(answer.rows.map((r) => text(r[0]))) : undefined)
</script>

<div class="results">
  {#if run?.fault && !run.fault.position}
    <div class="fault" role="alert">
      <p>{run.fault.message}</p>
      {#if run.fault.detail}<p class="dim">{run.fault.detail}</p>{/if}
      {#if run.fault.hint}<p class="dim">{run.fault.hint}</p>{/if}
      {#if earliest}<button onclick={() => (past.at = earliest)}>Go to the earliest</button>{/if}
    </div>
  {/if}
  {#each run?.notices ?? [] as n, i (i)}
    <p class="note dim">{n.hint ? `${n.message.replace(/\.$/, '')}. ${n.hint}` : n.message}</p>
  {/each}
  {#if answers.length > 1}
    <div class="answers" role="tablist" aria-label="Answers">
      {#each answers as a, i (i)}
        <button class="plain" role="tab" aria-selected={i === at} onclick={() => (chosen = i)}>{a.stats?.command ?? i + 1}</button>
      {/each}
    </div>
  {/if}
  {#if answer?.columns.length}
    <div class="fill">
      {#if explained && !drawn}
        <div class="plan">
          {#each explained.notes as n (n)}<p>{n}</p>{/each}
          <Graph nodes={explained.nodes} edges={explained.edges} label="How the statement runs" />
        </div>
      {:else}{#key answer.columns}
        {#if drawn && !explained}<Chart columns={answer.columns} rows={answer.rows} {count} />{:else}
        <Grid columns={answer.columns} rows={answer.rows} {count} label="Result" changed={run?.changed} {controls} />
        {/if}
      {/key}{/if}
    </div>
    {#if answer.stats?.truncated}
      <p class="note warn">Truncated after {plural(count, 'row')}. Add a condition or an aggregate to narrow the result.</p>
    {:else if answer.stats && !count}
      <p class="note dim">No rows match.</p>
    {/if}
  {:else if answer?.stats}
    <p class="note">{answer.stats.command}</p>
  {:else if !run}
    <p class="note dim">Write SQL above and press <kbd>Ctrl</kbd> <kbd>Enter</kbd>.</p>
  {/if}
</div>

<style>
  .results {
    display: flex;
    flex-direction: column;
    min-height: 0;
    min-width: 0;
  }
  .fill {
    flex: 1;
    min-height: 0;
  }
  .plan {
    display: flex;
    flex-direction: column;
    height: 100%;
  }
  .plan p {
    padding: 8px 16px 0;
    color: var(--dim);
  }
  .plan > :global(.graph) {
    flex: 1;
  }
  .fault {
    margin: 12px;
    padding: 8px 12px;
    border-left: 3px solid var(--bad);
    background: var(--badsoft);
    overflow-wrap: anywhere;
  }
  .fault p {
    white-space: pre-wrap;
  }
  .fault button {
    margin-top: 8px;
  }
  .note {
    padding: 12px 16px;
  }
  .answers {
    display: flex;
    flex: none;
    gap: 2px;
    padding: 4px 8px;
    border-bottom: 1px solid var(--line);
    overflow-x: auto;
  }
  .answers button {
    padding: 2px 10px;
    color: var(--dim);
  }
  .answers [aria-selected='true'] {
    background: var(--soft);
    color: var(--accent);
    font-weight: 600;
  }
</style>
