// Package studio is the database's web interface: the built files of web/, served from the binary.
//
//	web/src   the source, in TypeScript and Svelte
//	web/dist  the output of `npm run build`, committed: `go build` needs no Node.js
//
// The pages call the routes of the HTTP API like any other client, and no other host.
//
// The package deliberately knows nothing of the database.
package studio
