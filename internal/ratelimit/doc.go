// Package ratelimit limits rates by key: a token bucket for each key, and a count over a sliding window.
//
//	bucket.go   Buckets: a rate per second with a burst (GCRA: one number for each key)
//	window.go   Windows: a maximum count in any minute, for what is rare and strict, such as failed logins
//	table.go    the table of keys behind both: sharded, of bounded size
//
// Memory is bounded for any number of keys. A table evicts keys that have their full allowance again; if there are none, new keys share
// one entry, which never raises anyone's limit.
//
// The package deliberately does not know what a key means, or how a request over the limit is answered.
package ratelimit
