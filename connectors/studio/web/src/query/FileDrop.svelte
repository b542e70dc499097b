<script lang="ts">
  import { lines, request, ServerError, told, type Cell, type Column, type Fault } from '../lib/api'
  import { number, plural } from '../lib/format'
  import { past } from '../lib/past.svelte'
  import { go, path } from '../lib/router.svelte'
  import { refresh } from '../lib/schema.svelte'
  import Grid from './Grid.svelte'

  /** Reading is what the server makes of a file. */
  interface Reading {
    table: string
    exists: boolean
    format: string
    details?: string[]
    sheets?: string[]
    columns: Column[]
    rows: number
    lines: { unit: string; header: number; imported: number; refused: number; empty: number }
    left_out?: { line: number; reason: string; text: string }[]
    sample?: Cell[][]
  }

  /** Line is one of the server's answer. */
  interface Line {
    progress?: { phase: string; rows: number; total?: number }
    result?: Reading
    error?: Fault
  }

  /** The route's options that have a few values: parameter, label, and each value with its title. */
  const choices: [string, string, Record<string, string>][] = [
    ['delimiter', 'Separator', { ',': 'comma', ';': 'semicolon', tab: 'tab', '|': 'bar' }],
    ['quote', 'Quotes', { '"': 'double', "'": 'single', none: 'none' }],
    ['dates', 'Dates', { dmy: 'day, month, year', mdy: 'month, day, year', ymd: 'year, month, day' }],
    ['decimal', 'Fractions', { '.': '1.5', ',': '1,5' }],
    ['encoding', 'Encoding', Object.fromEntries(['windows-1252', 'windows-1250', 'windows-1251', 'iso-8859-15', 'macintosh', 'ibm866', 'shift_jis', 'gb18030'].map((e) => [e, e]))],
    ['suspect_lines', 'Totals and notes', { skip: 'leave out', keep: 'import' }],
  ]
  const usualTypes = ['text', 'bigint', 'integer', 'numeric', 'double precision', 'boolean', 'date', 'time', 'timestamp', 'timestamptz', 'uuid', 'jsonb', 'text[]']

  let over = $state(false)
  /** what the server is doing; empty: nothing */
  let busy = $state('')
  let fault = $state('')
  let file = $state.raw<File>()
  /** the last reading that succeeded; it stays while a fault is corrected */
  let found = $state.raw<Reading>()
  let name = $state('')
  /** What the file itself leaves open: empty is for the server to find out. */
  let options = $state<Record<string, string>>({})
  let types = $state<Record<string, string>>({})
  let key = $state<string[]>([])
  let abort = new AbortController()

  /** setKey keeps the key in the order of the columns. */
  function setKey(column: string, on: boolean): void {
    key = found!.columns.map((c) => c.name).filter((n) => (n === column ? on : key.includes(n)))
  }

  /** ask sends the file, in place of a request that is under way. */
  async function ask(dry: boolean): Promise<Reading | undefined> {
    abort.abort()
    const { signal } = (abort = new AbortController())
    busy = `Reading ${file!.name}…`
    fault = ''
    const q = new URLSearchParams(Object.entries({ file: file!.name, table: name, dry_run: String(dry), ...options }).filter(([, v]) => v))
    for (const [column, type] of Object.entries(types)) if (type) q.append('type', `${column}=${type}`)
    for (const column of key) q.append('key', column)
    try {
      const headers = { 'content-type': 'application/octet-stream', accept: 'application/x-ndjson' }
      for await (const text of lines(await request(`/v1/import?${q}`, { method: 'POST', body: file, headers, signal }))) {
        const { progress, result, error } = JSON.parse(text) as Line
        if (error) throw new ServerError(400, error)
        if (progress) busy = `${progress.phase} row ${number(progress.rows)}${progress.total ? ` of ${number(progress.total)}` : ''}…`
        else return result
      }
      throw new TypeError('the response was interrupted')
    } catch (err) {
      if (!signal.aborted) fault = told(err)
      return undefined
    } finally {
      if (!signal.aborted) busy = ''
    }
  }

  async function preview(): Promise<void> {
    found = (await ask(true)) ?? found
    name ||= found?.table.replace(/^public\./, '') ?? ''
  }

  /** reread follows a choice that may give the file other columns. */
  function reread(): void {
    types = {}
    key = []
    void preview()
  }

  function take(f: File | undefined): void {
    if (!f) return
    file = f
    found = undefined
    name = ''
    options = Object.fromEntries([...choices.map(([option]) => [option, '']), ['header', ''], ['sheet', '']])
    reread()
  }

  function close(): void {
    abort.abort()
    file = undefined
  }

  async function write(e: SubmitEvent): Promise<void> {
    e.preventDefault()
    const done = await ask(false)
    if (!done) return
    await refresh()
    file = undefined
    const [schema, ...rest] = done.table.split('.')
    go(path('relations', schema, rest.join('.')))
  }
</script>

<label
  class={['drop', { over }]}
  ondragover={(e) => (e.preventDefault(), (over = true))}
  ondragleave={() => (over = false)}
  ondrop={(e) => (e.preventDefault(), (over = false), take(e.dataTransfer?.files[0]))}
>
  <span>Drop a file here, or <u>choose one</u>: CSV, Excel, JSON, Parquet</span>
  <input
    class="unseen"
    type="file"
    accept=".csv,.tsv,.txt,.json,.jsonl,.ndjson,.xlsx,.parquet,.gz"
    onchange={(e) => (take(e.currentTarget.files?.[0]), (e.currentTarget.value = ''))}
  />
</label>

{#if file}
  <dialog {@attach (d) => d.showModal()} onclose={close} aria-label="Import {file.name}">
    <form onsubmit={write}>
      <div class="row">
        <label>Table <input bind:value={name} required onchange={() => (found?.exists ? reread() : preview())} /></label>
        {#if /\.xlsx$/i.test(file.name) || found?.sheets}
          <label>Sheet <input bind:value={options.sheet} list="sheets" placeholder="the first" size="12" onchange={reread} /></label>
          <datalist id="sheets">{#each found?.sheets ?? [] as s (s)}<option value={s}></option>{/each}</datalist>
        {/if}
        <label title="-1: the file has no header">Header line <input bind:value={options.header} placeholder="detected" size="7" inputmode="numeric" onchange={reread} /></label>
        {#each choices as [option, label, values] (option)}
          <label>
            {label}
            <select bind:value={options[option]} onchange={option === 'delimiter' ? reread : preview}>
              <option value="">detected</option>
              {#each Object.entries(values) as [value, title] (value)}<option {value}>{title}</option>{/each}
            </select>
          </label>
        {/each}
      </div>
      {#if found}
        {#if !found.exists || key.length || Object.values(types).some(Boolean)}
          <div class="columns">
            {#each found.columns as c (c.name)}
              <div>
                <b class="cut" title={c.name}>{c.name}</b>
                <input bind:value={types[c.name]} list="types" placeholder={c.type} size="14" aria-label="Type of {c.name}" onchange={preview} />
                <label><input type="checkbox" bind:checked={() => key.includes(c.name), (on) => setKey(c.name, on)} aria-label="{c.name} is in the key" onchange={preview} /> key</label>
              </div>
            {/each}
            <datalist id="types">{#each usualTypes as t (t)}<option value={t}></option>{/each}</datalist>
          </div>
        {/if}
        {#if !fault}
          <div class="grid">{#key found}<Grid columns={found.columns} rows={found.sample ?? []} count={found.sample?.length ?? 0} label="The first rows" />{/key}</div>
          <div>
            <p class="dim">{[found.format, ...(found.details ?? [])].join(', ')}</p>
            {#each found.left_out ?? [] as l (l.line)}<p class="warn">Line {l.line} is left out, as {l.reason}: {l.text}</p>{/each}
          </div>
        {/if}
      {/if}
      {#if fault}<p class="bad" role="alert">{fault}</p>{/if}
      <div class="row">
        <span class="dim" role="status">
          {#if busy}{busy}{:else if past.at}Nothing can be written while the past is shown.{:else if found && !fault}
            {const { unit, header, imported, refused, empty } = $derived(found.lines)}
            {plural(found.rows, 'row')}. Of the file's {unit}s: {header} header, {number(imported)} imported, {number(refused)} refused, {number(empty)} empty.
          {/if}
        </span>
        <span class="grow"></span>
        <button type="button" onclick={close}>Cancel</button>
        <button class="go" disabled={!!busy || !found || !!fault || !!past.at}>{found?.exists ? 'Add them to the table' : 'Create the table'}</button>
      </div>
    </form>
  </dialog>
{/if}

<style>
  .drop {
    display: grid;
    place-items: center;
    width: 100%;
    min-height: 84px;
    padding: 12px;
    border: 1px dashed var(--faint);
    border-radius: 8px;
    color: var(--dim);
    cursor: pointer;
    text-align: center;
  }
  .drop.over,
  .drop:focus-within {
    border-color: var(--accent);
    color: var(--accent);
  }
  dialog {
    width: min(900px, 94vw);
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
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
  }
  .columns {
    display: flex;
    gap: 12px;
    overflow-x: auto;
  }
  .columns > div {
    display: grid;
    flex: none;
    gap: 4px;
    max-width: 180px;
  }
  p {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  .grid {
    height: min(260px, 40vh);
    border: 1px solid var(--line);
    min-width: 0;
  }
  .row {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
    align-items: center;
  }
</style>
