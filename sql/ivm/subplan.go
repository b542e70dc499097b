package ivm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// subplan is a part of a view's plan that the row executor runs over rows which an operator hands it. It serves plan nodes that have no
// incremental operator. Scans of placeholder relations represent the operator's inputs.
//
// The compiler builds a subplan with addInput and prepare, and gives the operator's input its keys with addGroupKeys and addSortKey. The
// operator then calls run with many groups of rows. For each group, runGroup collects the result, and the method each drives the executor.
type subplan struct {
	inputs        []*subplanInput
	prepared      *exec.Prepared
	output        *row.Schema
	outputColumns []int // the plan's columns that are put out
	label         string
	timed         *timedCircuit
}

type subplanInput struct {
	types  []row.Type
	read   []int // the columns that the operator hands over; the others are NULL
	naming naming
}

func sortedColumns(set map[int]bool) []int { return slices.Sorted(maps.Keys(set)) }

// addInput adds an input with the given columns, and returns the scan that represents it.
func (p *subplan) addInput(cols []plan.Column, read map[int]bool) plan.Node {
	rel := &catalog.Relation{ID: delta.RelationID(len(p.inputs)), Name: "input", Kind: catalog.Stream}
	for _, c := range cols {
		rel.Columns = append(rel.Columns, catalog.Column{Name: c.Name, Type: c.Type})
	}
	scan := &plan.Scan{Output: plan.Output{Cols: cols}, Relation: rel}
	p.inputs = append(p.inputs, &subplanInput{types: scan.OutputTypes(), read: sortedColumns(read), naming: namingOf(cols, sortedColumns(read))})
	return scan
}

// prepare compiles the plan n, whose scans are results of addInput. It returns the description of the output, with the needed columns. The
// caller adds the operator, and sets the result's wire.
func (p *subplan) prepare(n plan.Node, need map[int]bool) (_ *nodeOutput, err error) {
	if err := checkFunctions(n, catalog.StreamSemantics); err != nil {
		return nil, err
	}
	out := &nodeOutput{columnIndex: map[int]int{}}
	p.outputColumns, p.output = sortedColumns(need), &row.Schema{}
	for i, col := range p.outputColumns {
		c := n.Columns()[col]
		out.columnIndex[col], out.types = i, append(out.types, c.Type)
		p.output.Columns = append(p.output.Columns, row.Column{Name: c.Name, Type: c.Type})
	}
	out.schema = row.ArrowSchema(p.output)
	p.label = fmt.Sprintf("%s columns %v of", describeNode(n), p.outputColumns)
	for _, in := range p.inputs {
		p.label += fmt.Sprint(" ", in.read)
	}
	p.prepared, err = exec.Prepare(n)
	return out, err
}

// run implements op.GroupFunc. It runs the plan once for each group, and returns the rows of all groups in one record. groups has an element for
// each input of the plan.
func (p *subplan) run(ctx context.Context, groups []op.Groups) (arrow.Record, error) {
	rows := make([][]row.Row, len(groups))
	for i, in := range p.inputs {
		if err := processors.MeterOf(ctx).Take(int(groups[i].Rows.NumRows()) * len(in.types) * row.ValueBytes); err != nil {
			return nil, err
		}
		rows[i] = in.rowsOf(groups[i].Rows)
	}
	b := row.NewBuilder(nil, p.output)
	defer b.Release()
	from, current := make([]int, len(groups)), &groupSource{make([][]row.Row, len(groups))}
	total := 0
	// groups[i].Ends[g] is where group g ends among the rows of input i. A group without rows in the first input has no result.
	for g := range groups[0].Ends {
		for i := range p.inputs {
			end := groups[i].Ends[g]
			current.inputs[i], from[i] = rows[i][from[i]:end:end], end
		}
		if len(current.inputs[0]) == 0 {
			continue
		}
		if err := p.runGroup(ctx, current, b, &total); err != nil {
			return nil, stopOnRunaway(err)
		}
	}
	return b.NewRecord(), nil
}

// stopOnRunaway makes the error of an endless recursion or search stop the view. If only the failing rows were left out, as for other
// errors, each tick that touches them would repeat the endless computation.
func stopOnRunaway(err error) error {
	if e := processors.DataError(err); e != nil && e.State == codes.StatementTooComplex {
		return errs.New(errs.Limit, "%w", err)
	}
	return err
}

// IsRunaway reports whether an error that has stopped a view is that of a recursion or a search that did not end.
func IsRunaway(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && (e.State == codes.StatementTooComplex || IsRunaway(e.Err))
}

// runGroup appends the result of one group to b, and adds its size to total.
func (p *subplan) runGroup(ctx context.Context, group *groupSource, b *row.Builder, total *int) error {
	meter, shown := processors.MeterOf(ctx), make(row.Row, len(p.outputColumns))
	return p.each(ctx, group, exec.Spill{}, func(rows []row.Row) error {
		size := int64(0)
		for _, r := range rows {
			for _, col := range p.outputColumns {
				size += r[col : col+1].Bytes()
			}
		}
		*total += int(size)
		// CheckCeiling fails if the result has grown so large that the operator must compute it in pieces instead.
		if err := op.CheckCeiling(ctx, *total); err != nil {
			return err
		}
		if err := meter.Take(int(size)); err != nil {
			return err
		}
		for _, r := range rows {
			for i, col := range p.outputColumns {
				shown[i] = r[col]
			}
			b.AppendRow(shown)
		}
		return op.CheckJoinRows(b.Len())
	})
}

// each runs the plan over one group, and yields its rows in batches.
func (p *subplan) each(ctx context.Context, group exec.Source, spill exec.Spill, yield func([]row.Row) error) (err error) {
	// The executor charges its memory to the step's Meter, which tries to free other memory when the pool is full. With an account of its own,
	// the executor would fail at once.
	options, memory := RunOptions(ctx), &processors.Portion{Meter: processors.MeterOf(ctx)}
	options.Account, options.Spill = memory, spill
	defer func() {
		memory.SetWork(0)
		if exec.OutOfMemory(err) { // The Meter's own error is preferred, because it states the amounts of memory.
			err = cmp.Or(memory.Err, err)
		}
	}()
	// The expressions use the view's time zone, and the version of the SQL semantics under which the view was defined.
	result, err := p.prepared.Run(ctx, group, p.timed.settings.Ctx(), options)
	if err != nil {
		return err
	}
	defer result.Close()
	for {
		rows, err := result.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = yield(rows)
		}
		if err != nil {
			return err
		}
	}
}

// rowsOf converts an Arrow record into rows. String values are not copied, so they are valid only as long as the record is.
func (in *subplanInput) rowsOf(rec arrow.Record) []row.Row {
	width := len(in.types)
	rows := make([]row.Row, rec.NumRows())
	values := make([]row.Value, len(rows)*width)
	for i := range rows {
		rows[i], values = values[:width:width], values[width:]
		for k, col := range in.read {
			rows[i][col] = row.PeekArrow(rec.Column(k), i, in.types[col])
		}
	}
	return rows
}

// groupSource is the exec.Source of a subplan. It has the rows of one group in each input.
type groupSource struct{ inputs [][]row.Row }

// Get implements exec.Source.
func (*groupSource) Get(context.Context, *catalog.Relation, []row.Value, []int, plan.LockStrength) (row.Row, bool, error) {
	return nil, false, errs.New(errs.Internal, "an operator's input has no key to read by")
}

// Scan implements exec.Source.
func (g *groupSource) Scan(_ context.Context, r *exec.ScanRequest) (exec.Iterator, error) {
	return &groupRows{g.inputs[r.Relation.ID]}, nil
}

// groupRows yields its rows as one batch.
type groupRows struct{ rows []row.Row }

func (g *groupRows) Next() (rows []row.Row, _ error) {
	rows, g.rows = g.rows, nil
	return rows, nil
}

func (*groupRows) Close() error { return nil }

// addSortKey prepares s as the input of an operator that stores rows in order. keys has the indexes of the columns of s by which the operator
// groups, order is its sort order, and kept has the plan node's columns that it stores. The returned output has an added column with the sort
// key. It lacks the rows on which one of the expressions in checks fails.
func (c *compiler) addSortKey(s *nodeOutput, keys []int, order []plan.SortKey, kept []int, checks ...expr.Expr) (*nodeOutput, op.SortedInput, error) {
	by := orderColumn(s, order)
	for _, e := range checks {
		by.checks = append(by.checks, s.remap(e))
	}
	s, _, places, err := c.extend(s, nil, []keyColumn{by})
	if err != nil {
		return nil, op.SortedInput{}, err
	}
	return s, op.SortedInput{Schema: s.schema, Keys: keys, Order: places[0], Columns: s.indexesOf(kept)}, nil
}

func orderColumn(s *nodeOutput, order []plan.SortKey) (by keyColumn) {
	for _, k := range order {
		by.exprs = append(by.exprs, s.remap(k.Expr))
		by.desc = append(by.desc, k.Desc)
		by.nullsFirst = append(by.nullsFirst, k.NullsFirst)
	}
	return by
}

// indexesOf returns the indexes in the operator's output of some columns of the plan node.
func (s *nodeOutput) indexesOf(cols []int) []int {
	out := make([]int, len(cols))
	for i, col := range cols {
		out[i] = s.columnIndex[col]
	}
	return out
}

// addGroupKeys adds grouping keys to a node's output, and returns their column indexes. Each key is an expression over the plan's columns, encoded so
// that equal values have equal bytes.
func (c *compiler) addGroupKeys(s *nodeOutput, groups []expr.Expr) (*nodeOutput, []int, error) {
	local := make([]expr.Expr, len(groups))
	for i, g := range groups {
		local[i] = s.remap(g)
	}
	s, _, keys, err := c.addNormalizedKeys(s, local)
	return s, keys, err
}

func describeInputs(inputs ...op.SortedInput) string {
	texts := make([]string, len(inputs))
	for i, in := range inputs {
		texts[i] = fmt.Sprintf("by %v in order $%d keep %v", in.Keys, in.Order, in.Columns)
	}
	return strings.Join(texts, ", ")
}

func orderExprs(keys []plan.SortKey) []expr.Expr { return plan.Exprs(&plan.Sort{Keys: keys}) }
