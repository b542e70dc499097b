package zk

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/features/zk/sealed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/expr"
)

// rootColumns are those of log_root.
const rootColumns = "topic text, partition int4, records int8, root bytea, checkpoint text, key text"

func init() {
	expr.Register(expr.Feature{Name: "zk", FirstOID: 15400, Member: follow, Functions: []expr.Definition{
		{Signature: "log_root() record", Volatility: expr.Volatile, Set: allRoots, Columns: rootColumns},
		{Signature: "log_root(text) record", Volatility: expr.Volatile, Set: topicRoots, Columns: rootColumns},
		{Signature: "log_proof(text,int4,int8) json", Volatility: expr.Volatile, Scalar: proof},
		{Signature: "log_proof(text,int4,int8,int8) json", Volatility: expr.Volatile, Scalar: proof},
		{Signature: "log_consistency(text) json", Volatility: expr.Volatile, Scalar: consistency},
		{Signature: "zk_verify(text,text,text) bool", Scalar: holds},
		{Signature: "zk_claim(text,text) jsonb", Scalar: claimOf},
		{Signature: "zk_claim(text,text,text) jsonb", Scalar: claimOf},
	}})
}

// storeOf returns the trees of the calling session's server, and the statement's context.
func storeOf(ctx *expr.Ctx) (context.Context, *merkle.Store, error) {
	env, ok := ctx.Env.(expr.LogEnv)
	if !ok || env.Folder("zk") == "" {
		return nil, nil, errs.SQL(codes.FeatureNotSupported, "the log's roots are not available here")
	}
	replicated, follows := env.Peers()
	if follows && !replicated {
		return nil, nil, errs.SQL(codes.FeatureNotSupported, "a read replica does not sign the log's roots").WithHint("Ask the server that writes.")
	}
	return env.Context(), &merkle.Store{Log: env.Log(), Dir: env.Folder("zk"), Shared: replicated, Follows: follows}, nil
}

func follow(ctx context.Context, l log.Log, folder string) {
	(&merkle.Store{Log: l, Dir: folder, Shared: true}).Follow(ctx)
}

func topicOf(l log.Log, name string) (log.Topic, error) {
	t, ok := l.Topic(name)
	if !ok {
		return t, errs.SQL(codes.UndefinedTable, "topic \"%s\" does not exist", name).
			WithHint("A table's topic has its name; that of a table outside public is schema.name.")
	}
	return t, nil
}

func allRoots(ctx *expr.Ctx, _ []row.Value) ([]row.Row, error) {
	c, s, err := storeOf(ctx)
	if err != nil {
		return nil, err
	}
	var out []row.Row
	for _, t := range s.Log.Topics() {
		if t.Internal {
			continue
		}
		rows, err := roots(c, s, t)
		if err != nil {
			return nil, err
		}
		out = append(out, rows...)
	}
	return out, nil
}

func topicRoots(ctx *expr.Ctx, args []row.Value) ([]row.Row, error) {
	c, s, err := storeOf(ctx)
	if err != nil {
		return nil, err
	}
	t, err := topicOf(s.Log, args[0].Str())
	if err != nil {
		return nil, err
	}
	return roots(c, s, t)
}

func roots(ctx context.Context, s *merkle.Store, t log.Topic) ([]row.Row, error) {
	var out []row.Row
	for i := range t.Partitions {
		r, err := s.Root(ctx, t, i)
		if err != nil {
			return nil, err
		}
		out = append(out, row.Row{row.NewText(t.Name), row.NewInt(int64(i)), row.NewInt(r.Records), row.NewBytes(r.Hash[:]),
			row.NewText(r.Checkpoint), row.NewText(r.Verifier)})
	}
	return out, nil
}

func proof(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	c, s, err := storeOf(ctx)
	if err != nil {
		return row.Null, err
	}
	t, err := topicOf(s.Log, args[0].Str())
	if err != nil {
		return row.Null, err
	}
	partition, first, last := args[1].Int(), args[2].Int(), args[len(args)-1].Int()
	if partition < 0 || partition >= int64(t.Partitions) {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "topic \"%s\" has no partition %d: it has %d, the first is 0", t.Name, partition, t.Partitions)
	}
	if first < 0 || last < first {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "there are no offsets from %d to %d", first, last)
	}
	d, err := s.Records(c, t, int32(partition), first, last)
	return answer(d, err)
}

func consistency(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	c, s, err := storeOf(ctx)
	if err != nil {
		return row.Null, err
	}
	d, err := s.Since(c, args[0].Str())
	return answer(d, err)
}

func answer(d *merkle.Document, err error) (row.Value, error) {
	if err != nil {
		return row.Null, err
	}
	b, err := json.Marshal(d)
	return row.NewText(string(b)), err
}

// verifyArguments verifies the proof in args by the log's public key and, if there is a third argument, a set-up's verifying key. invalid is
// the reason if the proof fails.
func verifyArguments(args []row.Value) (p *proven, invalid, err error) {
	if len(args[0].Str()) > int(maxFile) {
		return nil, nil, errs.SQL(codes.ProgramLimitExceeded, "a proof has at most %v", maxFile)
	}
	var setup *sealed.VerifyingKey
	if len(args) > 2 {
		if setup = new(sealed.VerifyingKey); json.Unmarshal([]byte(args[2].Str()), setup) != nil {
			return nil, nil, errs.SQL(codes.InvalidParameterValue, "the third argument is not the verifying key of a set-up")
		}
	}
	d, err := parseDocument([]byte(args[0].Str()))
	if err == nil {
		p, err = d.verify(args[1].Str(), setup)
	}
	if errs.Is(err, errs.Invalid) {
		return nil, err, nil
	}
	return p, nil, err
}

// holds is zk_verify.
func holds(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	_, invalid, err := verifyArguments(args)
	return row.NewBool(invalid == nil), err
}

// claimOf is zk_claim. An invalid proof is an error, because NULL would pass a CHECK constraint.
func claimOf(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	p, invalid, err := verifyArguments(args)
	if err = cmp.Or(err, invalid); err != nil {
		return row.Null, err
	}
	b, err := json.Marshal(p.summary())
	if err != nil {
		return row.Null, err
	}
	return row.ParseText(row.T(row.JSONB), string(b))
}
