package simulation

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// parseChanges returns the changes of an operation that a protocol can make.
func (r *run) parseChanges(o Operation, fits func(change) bool) (all []change, err error) {
	for _, word := range o.Words {
		c, err := r.source.parse(word)
		if err != nil {
			return nil, err
		}
		if fits(c) {
			all = append(all, c)
		}
	}
	return all, nil
}

func hasSQL(c change) bool     { return c.sql != "" }
func hasRecords(c change) bool { return len(c.records) > 0 }

// finishWrite records a write in the model, and judges its error.
func (r *run) finishWrite(c change, o outcome, err error) error {
	r.trace.printf("%v: %s", o, c.sql)
	if !c.conflicts {
		r.model.record(o, c.effect)
		return r.judge("a write", err)
	}
	if o == acknowledged {
		return violation("a conflict stores nothing", "a write with a stale revision was acknowledged")
	}
	return nil
}

func (r *run) writeSQL(o Operation) error {
	all, err := r.parseChanges(o, hasSQL)
	if len(all) == 0 {
		return err
	}
	c := together(all)
	_, err = r.client.query(r.leader(), "BEGIN", c.sql, "COMMIT")
	return r.finishWrite(c, outcomeOfSQL(err), err)
}

// writeSeries commits each word, such as expel(1)/put(1,1,1), without a round trip in between.
func (r *run) writeSeries(o Operation) error {
	if err := r.settle(); err != nil {
		return err
	}
	var statements []string
	for _, word := range o.Words {
		all, err := r.parseChanges(Operation{Words: strings.Split(word, "/")}, hasSQL)
		if err != nil {
			return err
		}
		c := together(all)
		statements = append(statements, "BEGIN", c.sql, "COMMIT")
		r.model.record(acknowledged, c.effect)
	}
	return r.exec(strings.Join(statements, "; "))
}

// rollBack commits the first change, and rolls the others back to a savepoint.
func (r *run) rollBack(o Operation) error {
	all, err := r.parseChanges(o, func(c change) bool { return hasSQL(c) && !c.conflicts })
	if len(all) < 2 {
		return err
	}
	_, err = r.client.query(r.leader(), "BEGIN", all[0].sql, "SAVEPOINT s", together(all[1:]).sql, "ROLLBACK TO s", "COMMIT")
	return r.finishWrite(all[0], outcomeOfSQL(err), err)
}

// produce sends a batch for each run of changes that go to one partition.
func (r *run) produce(o Operation) error {
	all, err := r.parseChanges(o, hasRecords)
	for len(all) > 0 && err == nil && len(r.model.worlds) < maxWorlds {
		first := all[0].records[0]
		n := slices.IndexFunc(all, func(c change) bool {
			return c.records[0].topic != first.topic || c.records[0].partition != first.partition
		})
		if n < 0 {
			n = len(all)
		}
		batch := together(all[:n])
		all = all[n:]
		failure := r.sendBatch(batch.records)
		err = r.finishWrite(batch, outcomeOfKafka(failure), failure)
	}
	return err
}

// sentBatch is the only batch of an idempotent producer.
type sentBatch struct {
	producer int64
	records  []message
	at       time.Time
}

func (r *run) sendBatch(records []message) error {
	if !r.setup.has("idempotent") {
		return r.client.produce(r.leader(), records)
	}
	id, err := r.client.produceOnce(r.leader(), noProducer, records)
	if err == nil {
		r.unconfirmed = append(r.unconfirmed, sentBatch{id, records, time.Now()})
	}
	return err
}

// resend repeats stored batches, as producers do that have missed the acknowledgment. That must change nothing.
func (r *run) resend() error {
	const deliveryTimeout = 2 * time.Minute
	batches := r.unconfirmed
	r.unconfirmed = nil
	for _, b := range batches {
		if time.Since(b.at) > deliveryTimeout {
			continue
		}
		if _, err := r.client.produceOnce(r.leader(), b.producer, b.records); err != nil {
			return r.judge("repeating a batch of "+b.records[0].topic, err)
		}
	}
	return nil
}

// produceInTransaction leaves out the keyed stream, which takes no Kafka transactions. An abandoned transaction stays open until the
// next begins, or until its timeout.
func (r *run) produceInTransaction(o Operation) error {
	all, err := r.parseChanges(o, func(c change) bool { return hasRecords(c) && c.records[0].topic != "ledger" })
	if len(all) == 0 {
		return err
	}
	c := inOneAppend(all)
	err = r.client.produceInTransaction(r.leader(), c.records, func(p *producer) error {
		if o.Verb == "kafka-abandon" {
			return nil
		}
		return p.end(o.Verb == "kafka-commit")
	})
	if o.Verb != "kafka-commit" {
		return r.judge("a Kafka transaction that does not commit", err)
	}
	return r.finishWrite(c, outcomeOfKafka(err), err)
}

// produceOvertaken commits a transaction only after a later click has been produced, and the other partitions have been silent for their
// timeout. The manual says that the open transaction holds the watermark, so none of its clicks may be late.
func (r *run) produceOvertaken(o Operation) error {
	all, err := r.parseChanges(o, func(c change) bool { return hasRecords(c) && c.records[0].topic == "clicks" })
	if len(all) == 0 || len(r.model.worlds) >= maxWorlds/2 {
		return err
	}
	if err := r.joinBackground(); err != nil { // A view does not know a transaction that is older than itself.
		return err
	}
	c := together(all)
	var overtaking error
	err = r.client.produceInTransaction(r.leader(), c.records, func(p *producer) error {
		overtaking = r.produce(Operation{Words: []string{"click(0,1,40)"}})
		time.Sleep(4 * time.Second)
		return p.end(true)
	})
	if overtaking != nil {
		return overtaking
	}
	return r.finishWrite(c, outcomeOfKafka(err), err)
}

// command appends over HTTP. It leaves out the records that do not fit, for which HTTP refuses the whole request.
func (r *run) command(o Operation) error {
	all, err := r.parseChanges(o, func(c change) bool { return hasRecords(c) && hasSQL(c) })
	if len(all) == 0 {
		return err
	}
	c := inOneRequest(all)
	err = r.client.appendRecords(r.leader(), c.records)
	if answer, ok := errors.AsType[*statusError](err); ok && strings.Contains(answer.body, `"code":"23503"`) && !c.conflicts {
		err = nil // The effect is none where an item lacks its order, so the next check tells whether the refusal was right.
	}
	return r.finishWrite(c, outcomeOfHTTP(err), err)
}
