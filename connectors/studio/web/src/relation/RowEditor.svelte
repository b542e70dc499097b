<script lang="ts">
  import { onMount } from 'svelte'
  import { table, told } from '../lib/api'
  import type { Cell } from '../lib/api'
  import { full, quoted } from '../lib/schema.svelte'
  import type { Relation } from '../lib/schema.svelte'

  /** key has the values of the row's primary key; none for a new row */
  let { relation, key, onclose }: { relation: Relation; key: Cell[]; onclose: () => void } = $props()

  /** A value is PostgreSQL's text, null, or undefined for a new row's default. */
  interface Field {
    name: string
    type: string
    was: string | null | undefined
    value: string | null | undefined
  }
  let fields = $state<Field[]>([])
  let fault = $state('')
  let busy = $state(false)

  const name = $derived(full(relation))
  const where = $derived(key.map((_, i) => `${quoted(relation.key![i])} = $${i + 1}`).join(' AND '))
  const changed = $derived(fields.filter((f) => f.value !== f.was))
  const gone = 'The row has been changed or deleted meanwhile, or you may not change it. Nothing was saved.'

  onMount(async () => {
    const columns = relation.columns ?? []
    try {
      const row = key.length ? (await table(`SELECT ${columns.map((c) => quoted(c.name) + '::text').join(', ')} FROM ${name} WHERE ${where}`, { params: key })).rows[0] : []
      if (row) fields = columns.map((c, i) => ({ name: c.name, type: c.type, was: row[i] as Field['was'], value: row[i] as Field['was'] }))
      else fault = 'The row has been deleted meanwhile.'
    } catch (err) {
      fault = told(err)
    }
  })

  async function write(sql: string, params: Cell[]): Promise<void> {
    busy = true
    try {
      const { command } = await table(sql, { params, writes: true })
      if (command?.endsWith(' 1')) onclose()
      else fault = gone
    } catch (err) {
      fault = told(err)
    }
    busy = false
  }

  function save(e: SubmitEvent): void {
    e.preventDefault()
    const values = changed.map((f) => f.value ?? null)
    const names = changed.map((f) => quoted(f.name))
    if (!key.length) {
      void write(`INSERT INTO ${name} ${names.length ? `(${names.join(', ')}) VALUES (${names.map((_, i) => `$${i + 1}`).join(', ')})` : 'DEFAULT VALUES'}`, values)
      return
    }
    // Only changed columns are written, and only if nobody else has changed them.
    const set = names.map((n, i) => `${n} = $${key.length + i + 1}`)
    const same = names.map((n, i) => ` AND ${n}::text IS NOT DISTINCT FROM $${key.length + names.length + i + 1}::text`)
    void write(`UPDATE ${name} SET ${set.join(', ')} WHERE ${where}${same.join('')}`, [...key, ...values, ...changed.map((f) => f.was ?? null)])
  }
</script>

<dialog {@attach (d) => d.showModal()} {onclose} aria-label="Row of {relation.name}">
  <form onsubmit={save}>
    <h2>{key.length ? 'Edit a row of' : 'Add a row to'} {relation.name}</h2>
    <div class="fields">
      {#each fields as f, i (f.name)}
        <label for="field-{i}">{f.name} <small class="dim">{f.type}</small></label>
        <textarea
          id="field-{i}"
          class="mono"
          rows={f.was?.includes('\n') ? 4 : 1}
          spellcheck="false"
          placeholder={f.value === undefined ? 'default' : f.value === null ? 'null' : ''}
          value={f.value ?? ''}
          oninput={(e) => (f.value = e.currentTarget.value)}
        ></textarea>
        <button type="button" aria-label="NULL for {f.name}" aria-pressed={f.value === null} onclick={() => (f.value = f.value !== null ? null : (f.was ?? ''))}>NULL</button>
      {/each}
    </div>
    {#if fault}<p class="bad" role="alert">{fault}</p>{/if}
    <div class="row">
      {#if key.length && fields.length}
        <button type="button" disabled={busy} onclick={() => confirm('Delete this row?') && write(`DELETE FROM ${name} WHERE ${where}`, key)}>Delete</button>
      {/if}
      <span class="grow"></span>
      <button type="button" onclick={onclose}>Cancel</button>
      <button class="go" disabled={busy || (key.length > 0 && !changed.length)}>Save</button>
    </div>
  </form>
</dialog>

<style>
  dialog {
    width: min(640px, 94vw);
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
  .fields {
    display: grid;
    grid-template-columns: fit-content(40%) minmax(0, 1fr) auto;
    align-items: center;
    gap: 6px 10px;
    overflow-wrap: anywhere;
  }
  textarea {
    resize: vertical;
  }
  [aria-pressed='true'] {
    border-color: var(--accent);
    color: var(--accent);
  }
  p {
    white-space: pre-wrap;
  }
  .row {
    display: flex;
    gap: 8px;
  }
</style>
