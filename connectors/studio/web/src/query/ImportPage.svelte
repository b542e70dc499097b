<script lang="ts">
  import FileDrop from './FileDrop.svelte'
</script>

<section>
  <h1>Import a file</h1>
  <p class="dim">It becomes a new table, or more rows of an existing one. A preview shows how it is read before anything is written.</p>
  <FileDrop />
</section>

<style>
  section {
    display: grid;
    gap: 12px;
    max-width: 720px;
    padding: 24px;
  }
  h1 {
    font-size: 16px;
  }
</style>
