// Package appender writes the files that only grow, such as the journal and the segments of the log and of the column store, without filling
// the kernel's page cache. A new page of that cache costs more processor time than everything else that happens to its bytes.
//
// A Writer gathers bytes in an aligned buffer. If there are enough of them, it writes their whole blocks with direct I/O (O_DIRECT), through
// a second descriptor of the file. Everything else goes through the caller's descriptor as an ordinary write: small amounts, for which waiting
// for the disk is not worth it, and all bytes where the file system refuses direct I/O. Readers need not know any of this.
//
// Direct I/O takes only whole blocks, and the two kinds of Appender differ in what they do about a partial one:
//   - New writes it through the page cache. Each byte is written once, and the file has exactly its logical length at all times, so it may be
//     read, linked or copied while it grows.
//   - NewPadded fills it with zeros, and writes it again with the next bytes. A write is then one request to the disk, which suits a file that
//     is synced after each write, and whose format marks its own end.
//
// The package deliberately knows nothing of durability. A direct write may still be in the disk's cache, so the caller syncs its own
// descriptor as it would after any write.
package appender
