<script lang="ts">
  import { closeCompletion } from '@codemirror/autocomplete'
  import type { EditorView } from '@codemirror/view'
  import { onMount, untrack } from 'svelte'
  import type { Fault } from '../lib/api'
  import { schema } from '../lib/schema.svelte'
  import { nearest, offset, statementAt, wordAt } from '../lib/sqltext'
  import { content, create, know, learn, showFault } from './editor'
  import { tabs } from './tabs.svelte'

  interface Props {
    /** sql stands at from in the editor's text */
    onrun: (sql: string, from: number) => void
    /** the relation under the cursor, or the first one that its statement names */
    about?: string
  }
  let { onrun, about = $bindable() }: Props = $props()

  let box: HTMLDivElement
  let view: EditorView | undefined = $state.raw()
  let shownTab = 0

  const events = {
    changed: (text: string) => tabs.write(text),
    moved: (text: string, cursor: number) => {
      const at = statementAt(text, cursor)
      if (!at) return void (about = undefined)
      const names = new Map(schema.definitions.map((r) => [r.name, r.schema + '.' + r.name]))
      let first: string | undefined
      for (const m of text.slice(at.from, at.to).matchAll(/[\p{L}_][\p{L}\p{N}_$]*/gu)) {
        const found = names.get(m[0]) ?? names.get(m[0].toLowerCase())
        if (!found) continue
        first ??= found
        if (at.from + m.index <= cursor && cursor <= at.from + m.index + m[0].length) first = found
      }
      about = first
    },
    run,
    runOne: () => one(onrun),
  }

  /** one gives the selection, or the statement under the cursor. */
  export function one(take: (sql: string, from: number) => void): void {
    const { from, to, empty, head } = view!.state.selection.main
    const text = view!.state.doc.toString()
    const at = empty ? statementAt(text, head) : { from, to }
    if (at) take(text.slice(at.from, at.to), at.from)
  }

  /** run runs the selection, or all. */
  export function run(): void {
    closeCompletion(view!)
    const { from, to, empty } = view!.state.selection.main
    if (empty) onrun(view!.state.doc.toString(), 0)
    else onrun(view!.state.sliceDoc(from, to), from)
  }

  export function focus(): void {
    view?.focus()
  }

  onMount(() => {
    shownTab = tabs.current.id
    learn().catch(() => {}) // names of the schema complete all the same
    view = create(box, tabs.current.text, schema.definitions, events)
    view.dispatch({ selection: { anchor: view.state.doc.length } })
    events.moved(tabs.current.text, tabs.current.text.length)
    return () => view?.destroy()
  })

  $effect(() => {
    if (!view) return
    know(view, schema.definitions)
    events.moved(view.state.doc.toString(), view.state.selection.main.head)
  })

  // The text of another tab, or one that somebody else wrote, replaces the document.
  $effect(() => {
    const { id, text } = tabs.current
    if (!view) return
    untrack(() => {
      if (id === shownTab && text === view!.state.doc.toString()) return
      shownTab = id
      view!.setState(content(text, schema.definitions, events))
      view!.dispatch({ selection: { anchor: text.length } })
      events.moved(text, text.length)
    })
  })

  // A fault stands under its place. One without a place is the result's.
  $effect(() => {
    const run = tabs.run
    const fault = run?.fault
    if (!view) return
    if (!run || !fault?.position) {
      view.dispatch({ effects: showFault.of(null) })
      return
    }
    closeCompletion(view)
    const text = view.state.doc.toString()
    const at = Math.min(run.from + offset(run.sql, fault.position), text.length)
    const word = wordAt(text, at)
    view.dispatch({ effects: showFault.of({ fault, ...word, mend: mend(fault, text.slice(word.from, word.to)) }) })
  })

  /** mend gives the name that was meant, if it can be told. */
  function mend(fault: Fault, word: string): string | undefined {
    const hinted = /Perhaps you meant to reference the column "([^"]+)"/.exec(fault.hint ?? '')
    if (hinted) return word.includes('.') ? hinted[1] : hinted[1].split('.').pop()
    if (fault.code === '42P01') return nearest(word, schema.definitions.map((r) => r.name))
    return undefined
  }
</script>

<div class="editor" bind:this={box}></div>

<style>
  .editor {
    height: 100%;
    min-height: 0;
    overflow: hidden;
  }
</style>
