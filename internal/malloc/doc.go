// Package malloc controls the C allocator, from which Pebble takes its cached blocks and memtables.
//
// glibc gives threads separate arenas. Goroutines move between threads, so a cache frees blocks in one arena while it grows in another, and
// the process keeps the peak of each arena. A secondary arena also grows by one system call for each page. A program that imports this
// package therefore has a single arena, unless MALLOC_ARENA_MAX is set. Other C libraries are left as they are.
//
// The package deliberately knows nothing of Go's heap.
package malloc
