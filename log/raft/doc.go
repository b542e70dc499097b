// Package raft replicates the journal.
package raft

import _ "go.etcd.io/raft/v3"
