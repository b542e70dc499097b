package broker

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/segment"
)

// The maximum timestamp in a batch's header is the client's claim, and earlier releases stored it unchecked. A survey (segment.Survey) reads
// a segment's records to learn their real timestamps, before retention or compaction relies on them.

// surveySegments reads the records' own timestamps, because batch headers may state a wrong maximum. It reads each segment whose base offset is
// less than the parameter below, and whose timestamps are not known yet. It reports whether there was such a segment. A damaged segment keeps the
// times that its headers claim, so that retention can still remove it.
func (b *Broker) surveySegments(ctx context.Context, p log.Partition, store *segment.Store, infos []segment.Info, below int64) (read bool, err error) {
	for _, s := range infos {
		if s.Base >= below || s.Surveyed {
			continue
		}
		read = true
		if err := b.durable.noteDamage(p, s.Base, store.Survey(ctx, s.Base)); err != nil && !errs.Is(err, errs.Corrupt) {
			return read, err
		}
	}
	return read, nil
}

// newestTime returns the time, in Unix milliseconds, from which a segment's age counts. If none of its records has a timestamp, that is the
// time of its last append, as Kafka takes the file's modification time.
func (b *Broker) newestTime(s *segment.Info) int64 {
	if s.MaxTimestamp >= 0 {
		return s.MaxTimestamp
	}
	if at, err := b.TimeOf(log.Position{Sequence: s.Last}); err == nil {
		return max(at.UnixMilli(), s.Created/1e6)
	}
	return s.Created / 1e6
}

// encodeSurveys appends to a snapshot what is known of the records' real timestamps in each segment. Earlier releases ignore these trailing bytes,
// and do not write them.
func encodeSurveys(e *encoder, segments map[log.Partition]segment.State) {
	e.uint(uint64(len(segments)))
	for p, st := range segments {
		e.partition(p)
		for _, one := range st.Segments {
			size := uint64(one.Survey.Size) << 1 // The lowest bit stores the flag Survey.Misdated.
			if one.Survey.Misdated {
				size |= 1
			}
			e.uint(size)
			e.int(one.Survey.Newest)
			e.uint(uint64(one.Stamps))
		}
	}
}

func decodeSurveys(d *decoder, segments map[log.Partition]segment.State) {
	if len(d.Rest()) == 0 {
		return
	}
	for range d.Count() {
		files := segments[d.partition()].Segments
		for i := range files {
			size := d.Uint()
			files[i].Survey = segment.Survey{Size: int64(size >> 1), Misdated: size&1 == 1, Newest: d.Int()}
			files[i].Stamps = segment.Stamps(d.Uint())
		}
	}
}
