<script lang="ts">
  import { exact, isObject, told } from '../lib/api'
  import { isNumeric, number } from '../lib/format'
  import { past } from '../lib/past.svelte'
  import type { Relation } from '../lib/schema.svelte'
  import { produce } from './records'

  interface Props {
    topic: string
    relation?: Relation
    /** a record to begin with */
    example?: { key?: string | null; value?: unknown }
    title?: string
    onclose: () => void
  }
  let { topic, relation, example, title = 'Produce a record', onclose }: Props = $props()

  // svelte-ignore state_referenced_locally
  let key = $state(example?.key ?? '')
  // svelte-ignore state_referenced_locally
  let value = $state(begin())
  let said = $state('')
  let fault = $state('')
  let busy = $state(false)

  function begin(): string {
    if (example?.value != null) return typeof example.value === 'string' ? example.value : JSON.stringify(example.value, null, 2)
    const columns = (relation?.columns ?? []).filter((c) => !c.name.startsWith('_'))
    if (!columns.length) return '{}'
    return JSON.stringify(Object.fromEntries(columns.map((c) => [c.name, isNumeric(c.type) ? 0 : ''])), null, 2)
  }

  async function send(e: SubmitEvent): Promise<void> {
    e.preventDefault()
    if (past.at) return
    busy = true
    fault = said = ''
    try {
      let parsed: unknown = value
      try {
        parsed = JSON.parse(value, exact)
        // JSON strings and numbers that would be rounded go as they were typed.
        if ((parsed !== null && !isObject(parsed) && !Array.isArray(parsed)) || /\d{16}/.test(value)) parsed = value
      } catch {
        // A text is a value too.
      }
      const answer = await produce({ topic, key: key === '' ? undefined : key, value: parsed })
      said = `Written at offset ${number(answer.records[0].offset)}.`
    } catch (err) {
      fault = told(err)
    }
    busy = false
  }
</script>

<dialog {@attach (d) => d.showModal()} {onclose}>
  <form onsubmit={send}>
    <h2>{title} <span class="dim">to {topic}</span></h2>
    <label>Key <input bind:value={key} placeholder="none" /></label>
    <label>Value <textarea class="mono" rows="10" bind:value spellcheck="false"></textarea></label>
    {#if fault}<p class="bad" role="alert">{fault}</p>{/if}
    <div class="row">
      <span class="grow" role="status">{said}</span>
      <button type="button" onclick={onclose}>Close</button>
      <button class="go" disabled={busy || !!past.at}>Write it</button>
    </div>
  </form>
</dialog>

<style>
  dialog {
    width: min(560px, 94vw);
    padding: 16px;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--panel);
    color: var(--ink);
  }
  dialog::backdrop {
    background: rgb(0 0 0 / 0.3);
  }
  form {
    display: grid;
    gap: 12px;
  }
  label {
    display: grid;
    gap: 4px;
    color: var(--dim);
  }
  input,
  textarea {
    color: var(--ink);
    width: 100%;
    resize: vertical;
  }
  p {
    white-space: pre-wrap;
  }
  .row {
    display: flex;
    align-items: center;
    gap: 8px;
  }
</style>
