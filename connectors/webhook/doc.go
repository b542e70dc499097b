// Package webhook posts messages to an HTTP endpoint, signed as the Standard Webhooks specification says.
//
// SQL users choose the address, so the operator's list of hosts decides where a request may go: for the first request and for every redirect.
// An address often holds a token, so errors name its host only, and never quote an answer.
//
// The package deliberately makes one attempt for each call: retries and dead letters belong to connectors/bus.
package webhook
