package dicom

import (
	"context"
	"crypto/md5"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/features/dicom/tag"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql"
)

const (
	// maxContent bounds a file that is stored whole: a row is one record.
	maxContent = 24 * limit.MiB
	// maxRow bounds the file and its tags together, below the largest message of the protocol.
	maxRow = 56 * limit.MiB
	// maxRead is how much is read of a file whose pixel data is not needed, and maxDeidentified the largest file that is de-identified.
	maxRead         = 128 * limit.MiB
	maxDeidentified = 1024 * limit.MiB
	// attempts is how often a row is written when other transactions conflict with it.
	attempts = 5
)

// columns are those of the table; the first is its key.
var columns = []string{"instance", "study", "series", "patient", "modality", "study_date", "path", "bytes", "tags", "content"}

// importer is one run of dicom import.
type importer struct {
	table               string
	content, deidentify bool
	options

	conn   *pgconn.PgConn
	stderr io.Writer
	// seen has the first file of each instance.
	seen map[string]instance
	// Counts of files. imported ones may also be suspect.
	imported, copies, others, failed, suspect int
}

// instance is a file that was read.
type instance struct {
	uid, path string
	// digest is the hash of content. It is used only to distinguish versions of a file.
	digest string
	// fields are the row's values before the content, as text.
	fields [][]byte
	// content is the file as it would be stored; nil if it is too large.
	content []byte
	risk    pixelRisk
	ending  ending
}

// fileError is a fault of one file, after which the import continues.
type fileError struct{ error }

var (
	errNotDICOM = errors.New("not a DICOM file")
	errLargeRow = fileError{fmt.Errorf("its row would be larger than %s", maxRow)}
)

func (m *importer) report(path string, what any) {
	fmt.Fprintf(m.stderr, "%s: %v\n", printable(path), what)
}

// printable returns a path as valid text without control characters.
func printable(path string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(path, "\uFFFD"))
}

// list returns the files under a folder, those that links name too. It reports the folders that cannot be read.
func (m *importer) list(dir string) (files []string, err error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, errs.New(errs.NotFound, "%w", err)
	}
	if !info.IsDir() {
		return []string{dir}, nil
	}
	err = filepath.WalkDir(dir+string(filepath.Separator), func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err = os.Stat(path); err == nil && info.Mode().IsRegular() {
				files = append(files, path)
			} else if err == nil {
				m.others++
				if info.IsDir() {
					m.report(path, "warning: a link to a folder is not followed")
				}
			}
		}
		if err != nil {
			m.failed++
			m.report(path, err)
		}
		return nil
	})
	return files, err
}

// prepare creates the table unless it exists, and prepares the statements "stored" and "upsert".
func (m *importer) prepare(ctx context.Context) error {
	parts := strings.Split(m.table, ".")
	for i, p := range parts {
		parts[i] = sql.Quote(p)
	}
	table := strings.Join(parts, ".")
	_, err := m.conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS "+table+` (instance text PRIMARY KEY, study text, series text, patient text, modality text,
		study_date date, path text, bytes int8, tags jsonb, content bytea)`).ReadAll()
	if err != nil {
		return err
	}
	if _, err := m.conn.Prepare(ctx, "stored", "SELECT md5(content), bytes > $2, bytes > $2 AND tags @> $3 FROM "+table+" WHERE instance = $1", nil); err != nil {
		return err
	}
	// A row without content keeps the stored one, and an unchanged row is not written.
	var set, changed []string
	for _, c := range columns[1:] {
		value := "excluded." + c
		if c == "content" {
			value = "coalesce(excluded.content, old.content)"
		}
		set, changed = append(set, c+" = "+value), append(changed, "old."+c+" IS DISTINCT FROM "+value)
	}
	_, err = m.conn.Prepare(ctx, "upsert", fmt.Sprintf("INSERT INTO %s AS old (%s) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT (instance) DO UPDATE SET %s WHERE %s",
		table, strings.Join(columns, ", "), strings.Join(set, ", "), strings.Join(changed, " OR ")), nil)
	return err
}

// file imports one file and counts it. An error ends the import.
func (m *importer) file(ctx context.Context, path string) error {
	in, err := m.read(path)
	first, again := m.seen[in.uid]
	switch {
	case errors.Is(err, errNotDICOM):
		m.others++
		return nil
	case err != nil:
		err = fileError{err}
	case again && first.digest == in.digest:
		m.copies++
		return nil
	case again:
		err = fileError{fmt.Errorf("it differs from %s and has the same SOP Instance UID", printable(first.path))}
	default:
		err = m.store(ctx, in)
	}
	if _, own := errors.AsType[fileError](err); own {
		m.failed++
		m.report(path, err)
		return nil
	}
	if err == nil {
		m.imported++
		m.seen[in.uid] = instance{path: path, digest: in.digest}
		if in.risk != cleanPixels {
			m.suspect++
		}
	}
	return err
}

// store writes an instance's row. If the table has another version of its file, that is replaced too, so that content and tags agree.
func (m *importer) store(ctx context.Context, in instance) error {
	size, tags := in.fields[len(in.fields)-2], in.fields[len(in.fields)-1]
	if len(tags) > int(maxRow) {
		return errLargeRow
	}
	params := [][]byte{in.fields[0], size, nil}
	if in.ending == withoutPixels {
		params[2] = tags
	}
	stored := m.conn.ExecPrepared(ctx, "stored", params, nil, nil).Read()
	if stored.Err != nil {
		return m.blame(stored.Err)
	}
	if len(stored.Rows) == 1 {
		shorter, part := string(stored.Rows[0][1]) == "t", string(stored.Rows[0][2]) == "t"
		if in.ending == strippedOfImage && shorter || in.ending == withoutPixels && part {
			return fileError{errors.New("it may be truncated: it has no pixel data and is shorter than the imported file, whose row is kept")}
		}
	}
	if in.ending == strippedOfImage {
		m.report(in.path, "warning: the image has no pixel data, so the file may be truncated")
	}
	var content []byte
	has := len(stored.Rows) == 1 && stored.Rows[0][0] != nil
	if has && string(stored.Rows[0][0]) != in.digest || !has && m.content {
		switch content = in.content; {
		case content == nil:
			return fileError{fmt.Errorf("it is larger than the %s that can be stored", maxContent)}
		case in.risk == burnedIn:
			return fileError{errors.New("its pixels identify the patient, so --deidentify does not store it")}
		}
	}
	values, formats := append(slices.Clip(in.fields), content), make([]int16, len(columns))
	formats[len(formats)-1] = 1 // binary
	if len(content)+len(tags) > int(maxRow) {
		return errLargeRow
	}
	for attempt := 1; ; attempt++ {
		err := m.conn.ExecPrepared(ctx, "upsert", values, formats, nil).Read().Err
		if refused, ok := errors.AsType[*pgconn.PgError](err); !ok || m.conn.IsClosed() || !strings.HasPrefix(refused.Code, "40") || attempt == attempts {
			return m.blame(err)
		}
	}
}

// blame converts a statement's error to a fileError if the row's values or size caused it.
func (m *importer) blame(err error) error {
	refused, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || m.conn.IsClosed() {
		return err
	}
	if class := refused.Code[:min(2, len(refused.Code))]; class == "22" || class == "23" || class == "40" || class == "54" || refused.Code == "53200" {
		return fileError{err}
	}
	return err
}

// load returns the bytes of a DICOM file that the import needs, the file's size and what it ends with.
func (m *importer) load(path string) (b []byte, size int64, end ending, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, 0, err
	}
	defer func() { _ = f.Close() }() // it was only read
	head := make([]byte, 132)
	n, err := f.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return nil, 0, 0, err
	}
	if _, ok := start(head[:n]); !ok {
		return nil, 0, 0, errNotDICOM
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, 0, err
	}
	most := maxRead
	size = info.Size()
	if m.deidentify {
		if most = maxDeidentified; size > int64(most) {
			return nil, 0, 0, fmt.Errorf("it is larger than the %s that can be de-identified", most)
		}
	}
	b = make([]byte, min(size, int64(most)))
	if _, err = io.ReadFull(f, b); err == nil {
		end, err = endingOf(b, f, size)
	}
	return b, size, end, err
}

// read returns a file's row.
func (m *importer) read(path string) (in instance, err error) {
	b, size, end, err := m.load(path)
	in.path, in.ending = path, end
	shown := strings.ToValidUTF8(path, "\uFFFD")
	if err == nil && m.deidentify {
		b, in.risk, err = deidentify(b, m.options, nil)
		shown, size = "", int64(len(b)) // folders are often named after patients
	}
	if err != nil {
		return in, err
	}
	tags, err := header(b, nil)
	if err != nil {
		return in, err
	}
	text, err := json.Marshal(tags)
	if err != nil {
		return in, err
	}
	all, err := summarize(b, []tag.Tag{tag.SOPInstanceUID, tag.StudyInstanceUID, tag.SeriesInstanceUID, tag.PatientID, tag.Modality, tag.StudyDate})
	if err != nil {
		return in, err
	}
	field := func(name string) []byte {
		if s, ok := all[name].(string); ok && s != "" {
			return []byte(s)
		}
		return nil
	}
	if in.uid = string(field("SOPInstanceUID")); in.uid == "" {
		return in, errors.New("it has no SOP Instance UID, which is the table's key")
	}
	date := field("StudyDate")
	if day, err := time.Parse(time.DateOnly, string(date)); all["StudyDate"] != nil && (err != nil || day.Year() == 0) {
		m.report(path, fmt.Sprintf("warning: the study date %q is invalid, so study_date is NULL", fmt.Sprint(all["StudyDate"])))
		date = nil
	}
	in.fields = [][]byte{[]byte(in.uid), field("StudyInstanceUID"), field("SeriesInstanceUID"), field("PatientID"), field("Modality"), date,
		[]byte(shown), fmt.Append(nil, size), text}
	in.digest = fmt.Sprintf("%x", md5.Sum(b))
	if size <= int64(maxContent) {
		in.content = b
	}
	return in, nil
}

// summary is the line that ends an import.
func (m *importer) summary() string {
	text := fmt.Sprintf("%d instances in table %s", m.imported, m.table)
	if m.copies > 0 {
		text += fmt.Sprintf(", %d copies of them", m.copies)
	}
	if m.others > 0 {
		text += fmt.Sprintf(", %d other files passed over", m.others)
	}
	if m.suspect > 0 {
		text += fmt.Sprintf(", %d not marked as de-identified because their pixels may identify the patient", m.suspect)
	}
	return text
}
