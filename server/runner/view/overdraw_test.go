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
		ctx := processors.WithRelief(processors.WithAccount(context.Background(), &v.account), v.overdraw)
		if err := processors.MeterOf(ctx).Take(int(size)); (err == nil) != passes {
			t.Errorf("a step of %v: %v", size, err)
		}
	}
}
