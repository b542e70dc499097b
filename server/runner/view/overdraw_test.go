package view

import (
	"context"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
)

func TestResultsOfOtherViewsStopNoSmallStep(t *testing.T) {
	for size, passes := range map[limit.Bytes]bool{20 * limit.MiB: true, 120 * limit.MiB: false} {
		pool := &limit.Pool{Size: 100 * limit.MiB}
		for range 9 {
			(&limit.Account{Pool: pool}).SetWork(10 * limit.MiB)
		}
		v := &view{account: limit.Account{Pool: pool}}
		ctx := processors.WithRelief(processors.WithAccount(context.Background(), &v.account), func() bool { return v.tryExceedPool(false) })
		if err := processors.MeterOf(ctx).Take(int(size)); (err == nil) != passes {
			t.Errorf("a step of %v: %v", size, err)
		}
	}
}

// The other steps wait for memory while they hold their own.
func TestOnlyTheLastStepOverdrawsFar(t *testing.T) {
	for _, isLast := range []bool{false, true} {
		pool := &limit.Pool{Size: 100 * limit.MiB}
		for range 4 {
			(&limit.Account{Pool: pool}).SetWork(25 * limit.MiB)
		}
		v := &view{account: limit.Account{Pool: pool}}
		ctx := processors.WithRelief(processors.WithAccount(t.Context(), &v.account), func() bool { return v.tryExceedPool(isLast) })
		if err := processors.MeterOf(ctx).Take(int(40 * limit.MiB)); (err == nil) != isLast {
			t.Errorf("as the last step: %v: %v", isLast, err)
		}
	}
}
