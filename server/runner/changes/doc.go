// Package changes keeps the changes of relations until the last view that reads them has taken them.
//
// Whoever changes a relation in a tick writes that change here, as one chunk or, if it is large, as several. Tables, streams and views are
// all alike. A reader asks for the changes of one relation over any range of ticks, and the driver of the schedule says what all readers
// have passed.
//
// Chunks stay in memory up to a budget. Further chunks go to temporary files, so a view that is far behind costs disk space, and neither
// memory nor the other views' time. Nothing here survives a restart, after which the replay of the log brings the same changes again.
//
// The package deliberately knows no catalog, no circuit and no store.
package changes
