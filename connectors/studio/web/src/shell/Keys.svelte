<script lang="ts">
  let { onclose }: { onclose: () => void } = $props()

  const keys = [
    ['/', 'Find a table, column or query'],
    ['Ctrl Enter', 'Run the selection, or all'],
    ['Shift Ctrl Enter', 'Run the statement under the cursor'],
    ['Esc', 'Cancel; stop following'],
    ['↑ ↓ ← →', 'Move in a result; with Shift, select'],
    ['Enter', 'Show the whole value'],
    ['Ctrl C', 'Copy the selection'],
    ['?', 'This list'],
  ]
</script>

<dialog aria-label="Keys" {@attach (d) => d.showModal()} {onclose} onclick={(e) => e.target === e.currentTarget && onclose()}>
  <dl>
    {#each keys as [key, does] (key)}
      <dt>{#each key.split(' ') as k (k)}<kbd>{k}</kbd> {/each}</dt>
      <dd>{does}</dd>
    {/each}
  </dl>
</dialog>

<style>
  dialog {
    padding: 16px 20px;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--panel);
    color: var(--ink);
  }
  dialog::backdrop {
    background: rgb(0 0 0 / 0.3);
  }
  dl {
    display: grid;
    grid-template-columns: auto 1fr;
    gap: 8px 20px;
    margin: 0;
  }
  dd {
    margin: 0;
  }
</style>
