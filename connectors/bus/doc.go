// Package bus provides the changes of tables, streams and materialized views as typed events, and carries messages to sinks
// outside the server.
//
//	s, err := b.Subscribe(ctx, bus.Source{Relation: orders.ID, Now: true})
//	defer s.Close()
//	for {
//		events, err := s.Next()            // none: all is read
//		if len(events) == 0 {
//			err = s.Advance(ctx, true) // waits for the next commit
//		}
//	}
//
// Subscribers pull. Each reads connectors/feed at its own pace, so a slow one fills no queue, loses nothing within the kept history, and delays
// nobody. Events of several relations are merged in commit order. Every event carries the place from which a later subscription can resume.
//
// A Route (route.go) passes one message at a time to a Sink through Watermill's middleware: retries with back-off, then the dead letters. Events do
// not pass Watermill's router or channels, which start a goroutine for each message and so lose the order.
//
// The package deliberately knows no privileges, no record format and no protocol.
package bus
