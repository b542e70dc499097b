// Package datadir is the data directory of a server: its lock, the names of its folders, and the file miracledb.json (Meta), which says what the
// directory is and which log its stores follow. A directory refuses a log, a shard or a release that it does not belong to.
//
// A directory's data leaves and arrives in three forms:
//
//	Snapshot   hard links to the files, which ordinary crash recovery can open
//	Clone      another member's snapshot, which is staged in a folder and replaces the data atomically
//	ForServer  the checks and files that make a restored backup a data directory
//
// The package deliberately keeps no store and no log open, and does not know the mode of the node.
package datadir
