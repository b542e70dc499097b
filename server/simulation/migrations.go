package simulation

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// migrationRefusals are the SQLSTATEs, or their classes, with which a statement of the grammar may be refused. The templates have present
// names, so an unknown table or column is not among them.
var migrationRefusals = []string{"0A000", "22", "23", "2BP01", "42710", "42804", "42883", "42P16", "55000", "55006", "55P04"}

// pipeline is what a run knows of the pipeline, beside the model.
type pipeline struct {
	// isUsed is set once a migration has begun.
	isUsed bool
	// committed counts the statements of acknowledged transactions by production.
	committed map[string]int
	// stamps has the position, time and revision that each event had when a check first saw it.
	stamps map[string]string
	// keepsRows has the OIDs of the views that a warning has allowed to keep the rows of an earlier query.
	keepsRows map[string]bool
	watchers  []*watcher
}

// migration is an open transaction.
type migration struct {
	*run
	at      *server
	session *session
	// began is the inventory at its start.
	began *inventory
	progress
	savepoints []progress
	// sending is a batch that a producer has sent meanwhile, and that has no answer yet.
	sending *definition
	sentTo  string // the role of that batch's stream
}

// progress is what a migration has done. A rollback to a savepoint takes it back.
type progress struct {
	inventory *inventory
	effects   []func(*world)
	// applied has the name of each production.
	applied []string
}

var wordOfMigration = regexp.MustCompile(`^([a-z-]+)\(([a-z]+),(\d+)\)$`)

// migrate runs one transaction. Its words are productions, and:
//
//	savepoint, back  set a savepoint, and roll back to the last one
//	checkpoint       lets the server save everything while the transaction is open
//	lenient          goes on after a refusal, as psql does with ON_ERROR_ROLLBACK
//	abort            ends with ROLLBACK
//	after=N          crashes the server after so many changes of files from the COMMIT on; "power" cuts its power
//	background       lets the next operations run beside the COMMIT
func (r *run) migrate(o Operation) error {
	if err := r.joinBackground(); err != nil {
		return err
	}
	if len(r.model.worlds) > 1 { // The names must be known.
		if err := r.check(Operation{}); err != nil {
			return err
		}
	}
	r.pipeline.isUsed = true
	m := &migration{run: r, at: r.leader(), began: r.model.worlds[0].inventory()}
	m.inventory = m.began
	var err error
	if m.session, err = r.client.connect(m.at); err != nil {
		return r.judge("connecting", err)
	}
	err = m.runStatements(o)
	if err == nil && !o.has("abort") {
		return m.commit(o)
	}
	if err == nil {
		_, err = m.session.exec("ROLLBACK")
	}
	m.session.close()
	if _, isViolation := errors.AsType[*Violation](err); !isViolation {
		err = m.judgeRefusal(o.String(), err)
	}
	return errors.Join(err, m.finishSending())
}

func (m *migration) judgeRefusal(what string, err error) error {
	return m.judge(what, err, migrationRefusals...)
}

func (m *migration) runStatements(o Operation) (err error) {
	if _, err := m.session.exec("BEGIN"); err != nil {
		return err
	}
	for _, word := range o.Words {
		switch {
		case word == "savepoint":
			err = m.setSavepoint()
		case word == "back" && len(m.savepoints) > 0:
			err = m.rollBackToSavepoint()
		case word == "checkpoint":
			err = m.flush(Operation{Words: []string{word}})
		case strings.Contains(word, "(") && o.has("lenient"):
			err = m.try(word)
		case strings.Contains(word, "("):
			err = m.apply(word)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *migration) setSavepoint() error {
	m.savepoints = append(m.savepoints, m.progress)
	_, err := m.session.exec("SAVEPOINT s")
	return err
}

func (m *migration) rollBackToSavepoint() error {
	last := len(m.savepoints) - 1
	m.progress, m.savepoints = m.savepoints[last], m.savepoints[:last]
	m.trace.printf("ROLLBACK TO s")
	if _, err := m.session.exec("ROLLBACK TO s", "RELEASE s"); err != nil {
		return err
	}
	now, err := readInventory(m.session)
	if err != nil {
		return err
	}
	if difference := describeDifference(bagOf(now.rows), bagOf(m.inventory.rows)); difference != "" {
		return violation("a rollback leaves everything as it was", "%s", difference)
	}
	return nil
}

// try is apply under a savepoint, which undoes a refusal.
func (m *migration) try(word string) error {
	if err := m.setSavepoint(); err != nil {
		return err
	}
	refusal := m.apply(word)
	if refusal == nil {
		m.savepoints = m.savepoints[:len(m.savepoints)-1]
		_, err := m.session.exec("RELEASE s")
		return err
	}
	if stateOf(refusal) == "" {
		return refusal
	}
	if err := m.judgeRefusal(word, refusal); err != nil {
		return err
	}
	return m.rollBackToSavepoint()
}

// apply runs the statements of a production.
func (m *migration) apply(word string) (err error) {
	parts := wordOfMigration.FindStringSubmatch(word)
	if parts == nil || !slices.Contains(productions[parts[1]].subjects, parts[2]) {
		return violation("the history is valid", "%s is not in the grammar", word)
	}
	p, subject := productions[parts[1]], parts[2]
	form, _ := strconv.Atoi(parts[3])
	if p.run != nil {
		err = p.run(m, subject, form)
	} else {
		err = m.execute(p.forms[form%len(p.forms)], subject, false)
	}
	if errors.Is(err, errLeftOut) {
		return nil
	}
	if err != nil {
		return err
	}
	if p.effect != nil {
		m.effects = append(m.effects, func(w *world) { p.effect(w.of(subject)) })
	}
	m.applied = append(m.applied, parts[1])
	return nil
}

// prepare is inventory.expand, but first creates what the template lacks.
func (m *migration) prepare(template, subject string, defines bool) (string, error) {
	for {
		sql, err := m.inventory.expand(template, subject, defines)
		lacks, isMissing := errors.AsType[*missing](err)
		if !isMissing {
			return sql, err
		}
		column := slices.IndexFunc(columnTypes, func(c [2]string) bool { return c[0] == lacks.member })
		switch {
		case lacks.member == "":
			err = m.create(lacks.role, 0)
		case column >= 0 && slices.Contains(storedRelations, lacks.role):
			err = m.execute("ALTER TABLE @ ADD COLUMN "+lacks.member+" "+columnTypes[column][1], lacks.role, false)
		default:
			err = errLeftOut
		}
		if err != nil {
			return "", err
		}
	}
}

var definesPattern = regexp.MustCompile(`^(CREATE|ALTER|DROP) `)

// execute runs a template, and reads the inventory that it leaves.
func (m *migration) execute(template, subject string, defines bool) error {
	sql, err := m.prepare(template, subject, defines)
	if err != nil {
		return err
	}
	if err := m.sendStatement(sql); err != nil || !definesPattern.MatchString(sql) {
		return err
	}
	now, err := readInventory(m.session)
	if err != nil {
		return err
	}
	m.inventory = now
	for _, role := range storedRelations {
		if m.inventory.objects[role] == nil {
			m.effects = append(m.effects, func(w *world) { delete(w.relations, role) })
		}
	}
	return nil
}

func (m *migration) sendStatement(sql string) error {
	m.trace.printf("%s", sql)
	_, err := m.session.exec(sql)
	m.takeNotices()
	return err
}

var keptRowsWarning = regexp.MustCompile(`^materialized view "(\w+)" keeps the rows`)

// takeNotices notes the views that keep their rows. Nothing expires in the pipeline, so only a publication is a reason for that.
func (m *migration) takeNotices() {
	for _, notice := range m.session.notices {
		m.trace.printf("notice: %s", notice)
		if name := keptRowsWarning.FindStringSubmatch(notice); name != nil && len(m.inventory.publications) > 0 {
			m.pipeline.keepsRows[m.inventory.objects[roleOf(name[1])].row["oid"]] = true
		}
	}
	m.session.notices = nil
}

func (m *migration) commit(o Operation) error {
	if o.number("after") > 0 {
		if err := m.crash(o); err != nil {
			return err
		}
	}
	d := &definition{sql: o.String(), refusals: migrationRefusals, effect: m.applyTo, done: make(chan struct{})}
	if m.sending != nil { // Its events may be the first that a conversion changes.
		d.refusals = append(slices.Clip(d.refusals), "40001")
	}
	go func() {
		defer close(d.done)
		defer m.session.close()
		_, d.err = m.session.exec("COMMIT")
	}()
	d.joined = func() {
		m.takeNotices()
		if d.err == nil {
			for _, name := range m.applied {
				m.pipeline.committed[name]++
			}
		}
	}
	m.background = d
	switch {
	case m.sending != nil:
		return m.joinWithProducer()
	case o.has("background"):
		return nil
	}
	return m.joinBackground()
}

// applyTo is the effect of the transaction.
func (m *migration) applyTo(w *world) {
	for _, effect := range m.effects {
		effect(w)
	}
	w.setInventory(m.inventory)
}

// joinWithProducer waits for the commit and for the batch that was sent beside it. Either may have come first.
func (m *migration) joinWithProducer() error {
	commit, batch := m.background, m.sending
	<-batch.done
	batchFirst := &model{worlds: []*world{m.model.worlds[0].clone()}, readable: m.model.readable}
	for _, w := range m.model.worlds[1:] {
		batchFirst.worlds = append(batchFirst.worlds, w.clone())
	}
	if err := errors.Join(m.joinBackground(), m.finishSending()); err != nil {
		return err
	}
	batchFirst.record(outcomeOfKafka(batch.err), batch.effect)
	batchFirst.record(outcomeOfSQL(commit.err), commit.effect)
	for _, w := range batchFirst.worlds {
		if !slices.ContainsFunc(m.model.worlds, w.equals) {
			m.model.worlds = append(m.model.worlds, w)
		}
	}
	return nil
}

// finishSending waits for the answer to a batch, if one is under way.
func (m *migration) finishSending() error {
	batch := m.sending
	if batch == nil {
		return nil
	}
	m.sending = nil
	<-batch.done
	failure := batch.err
	if now := m.inventory.objects[m.sentTo]; errors.Is(failure, kerr.UnknownTopicOrPartition) &&
		(now == nil || now.row["oid"] != m.began.objects[m.sentTo].row["oid"]) { // The commit has dropped the stream.
		failure = nil
	}
	return m.finishWrite(change{sql: batch.sql, effect: batch.effect}, outcomeOfKafka(batch.err), failure)
}

// newRows returns some rows for a stored relation, by the roles of their columns, and the effect of writing them. Their ids have the given sign.
func (m *migration) newRows(subject string, form, sign int) (rows []row, effect func(*world)) {
	serial, _ := strconv.Atoi(m.source.next())
	for i := range 4 {
		x := 7*form + 3*i
		r := row{"id": strconv.Itoa(sign * (10*serial + i)), "k": strconv.Itoa((form + i) % 3), "n": strconv.Itoa(x % 20), "a": strconv.Itoa(2 + x%8),
			"b": strconv.Itoa(9 - x%7), "qty": "9", "tag": []string{"high", "mid", "low"}[x%4%3]}
		if x%20%3 == 0 && form%4 == 3 {
			r["tag"] = "more"
		}
		rows = append(rows, r)
	}
	return rows, func(w *world) {
		for _, r := range rows {
			w.of(subject)[r["id"]] = row{"id": r["id"], "k": r["k"], "n": r["n"]}
		}
	}
}

// insert writes rows with a value in each of the columnTypes that the relation has.
func (m *migration) insert(subject string, form int) error {
	if _, err := m.prepare("@", subject, false); err != nil {
		return err
	}
	o := m.inventory.objects[subject]
	rows, effect := m.newRows(subject, form, 1)
	var columns, lists []string
	for i, r := range rows {
		values := map[string]string{}
		for _, c := range columnTypes {
			if column := o.member(c[0]); column != nil {
				values[column["member"]] = m.literal(column, r[c[0]], form+i)
			}
		}
		if b := o.member("b"); b != nil && b["attnotnull"] == "f" && i == 0 && form%3 == 1 {
			values[b["member"]] = "NULL"
		}
		columns = slices.Sorted(maps.Keys(values))
		var list []string
		for _, name := range columns {
			list = append(list, values[name])
		}
		lists = append(lists, "("+strings.Join(list, ", ")+")")
	}
	m.effects = append(m.effects, effect)
	return m.sendStatement(fmt.Sprintf("INSERT INTO %s (%s) VALUES %s", o.qualifiedName(), strings.Join(columns, ", "), strings.Join(lists, ", ")))
}

// literal returns a value as SQL. Without one it makes up a label or a composite value, as the number choice says.
func (m *migration) literal(column row, value string, choice int) string {
	labelOf := func(column row) string {
		if enum := m.inventory.byOID[column["type"]]; enum != nil {
			return enum.members[choice%len(enum.members)]["member"]
		}
		return "mid"
	}
	spot := m.inventory.objects["spot"]
	switch {
	case value != "":
	case roleOf(column["member"]) == "spot":
		value = fmt.Sprintf("(%d,%s%s)", choice%2, labelOf(spot.member("m")), strings.Repeat(",", len(spot.members)-2))
	default:
		value = labelOf(column)
	}
	return "'" + value + "'"
}

// send lets a producer append to a stream while the transaction is open. It knows the committed names, and sends the field "echo" whether
// or not that has a column. If the transaction holds the batch back, or with an odd form in any case, it races with the commit.
func (m *migration) send(subject string, form int) error {
	o := m.began.objects[subject]
	if o == nil || m.sending != nil {
		return errLeftOut
	}
	rows, effect := m.newRows(subject, form, -1)
	var records []message
	for _, r := range rows {
		fields := []string{`"echo":` + r["id"]}
		for role, value := range r {
			if column := o.member(role); column != nil {
				fields = append(fields, fmt.Sprintf("%q:%q", column["member"], value))
			}
		}
		slices.Sort(fields)
		record := message{topic: o.topic(), value: []byte("{" + strings.Join(fields, ",") + "}")}
		if subject == "keyed" {
			record.key = []byte(r["k"])
		} else {
			record.partition = form / 2 % 2
		}
		records = append(records, record)
	}
	batch := &definition{sql: fmt.Sprint("a batch for ", subject, rows), effect: effect, done: make(chan struct{})}
	m.sending, m.sentTo = batch, subject
	go func() {
		defer close(batch.done)
		batch.err = m.client.produce(m.at, records)
	}()
	if form%2 == 0 {
		time.Sleep(50 * time.Millisecond)
	}
	if isClosed(batch.done) {
		return m.finishSending()
	}
	return nil
}
