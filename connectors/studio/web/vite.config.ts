import { svelte } from '@sveltejs/vite-plugin-svelte'
import { defineConfig } from 'vite'

// Names carry no hashes: the server sends an ETag, and a commit of dist shows which file changed.
export default defineConfig({
  plugins: [svelte()],
  base: './', // the server leads the page to /studio/, under whatever path a proxy serves it
  build: {
    target: 'es2022',
    license: { fileName: 'licenses.txt' }, // of what is bundled, as their terms ask
    modulePreload: { polyfill: false },
    chunkSizeWarningLimit: 700,
    rolldownOptions: {
      output: {
        entryFileNames: 'studio.js',
        chunkFileNames: '[name].js',
        assetFileNames: '[name][extname]',
      },
    },
  },
  server: { proxy: { '/v1': { target: 'http://127.0.0.1:8080', ws: true } } },
})
