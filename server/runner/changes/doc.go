// Package changes keeps the changes of relations until the last view that reads them has taken them.
//
// The writer of a relation adds the relation's change in each tick here, as one chunk or, if it is large, as several. Tables, streams and
// views are treated alike. A reader asks for the changes of one relation over any range of ticks. The code that schedules the views calls
// Trim with the ticks that all readers have passed.
//
// Chunks stay in memory up to a budget. Further chunks go to temporary files, so a view that is far behind costs disk space, but little
// memory. Nothing here survives a restart; the replay of the log produces the same changes again.
//
// The package deliberately knows no catalog, no circuit and no store.
package changes
