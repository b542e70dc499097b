package views_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const minutesWhereTrue = "SELECT window_start, count(*) n FROM tumble(s, ts, '1 min') WHERE true GROUP BY 1"

func TestANewViewKnowsTheOpenTransactions(t *testing.T) {
	for _, partitions := range []int32{1, 2} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			p := startPipeline(t, fmt.Sprint("partitions = ", partitions))
			p.count("replaced", "s")
			write, end := p.begin("slow")
			write(partitions-1, 5)
			p.produce("s", 0, 10, 70)
			p.now.Advance(time.Minute)
			p.exec(fmt.Sprintf(replaceFinal, "replaced", minutesWhereTrue), fmt.Sprintf(fixture.CreateFinal, "ordered", "SELECT ts FROM s ORDER BY ts"))
			p.count("created", "s")
			p.now.Advance(time.Minute)
			p.produce("s", 0, 130)
			end(true)
			p.produce("s", partitions-1, 131)
			p.expect("replaced", "2 1|0")
			p.expect("created", "2 1|0")
			nodetest.Eventually(t, p.c, "SELECT count(*) FROM ordered", "3")
			p.s.CheckReplay(t)
		})
	}
}

func TestANewViewWaitsForAPartitionWithoutRecords(t *testing.T) {
	p := startPipeline(t, "partitions = 2")
	p.exec("ALTER TABLE s SET (idle_timeout = '1 day')")
	p.produce("s", 0, 1, 70, 200)
	p.stopFor(48 * time.Hour)
	p.count("closed", "s")
	p.produce("s", 1, 1, 70, 200)
	p.expect("closed", "2 2|0")
	p.s.CheckReplay(t)
}

func TestANewViewDisregardsAWrongClockAsItsStreamHas(t *testing.T) {
	p := startPipeline(t, "partitions = 2, idle_timeout = '3 s', max_future = '1 day'")
	now := p.present()
	p.produce("s", 0, now+9*3600)
	p.produce("s", 0, now)
	p.now.Advance(10 * time.Second)
	p.count("closed", "s")
	p.insert(1, now+10, now+70)
	p.expect("closed", "2|0")
}

func TestEventsBeforeTheWatermarkOptionMoveANewView(t *testing.T) {
	p := startPipeline(t, "partitions = 2")
	p.exec("ALTER TABLE s RESET (watermark)")
	p.produce("s", 0, 1, 70)
	p.exec("ALTER TABLE s SET (watermark = '5 s', idle_timeout = '3 s')")
	p.count("closed", "s")
	p.now.Advance(4 * time.Second) // The view waits for partition 1 until its timeout.
	p.expect("closed", "1|0")
}

func TestAViewWithoutRowsKeepsItsLateEventsLate(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec(fmt.Sprintf(replaceFinal, "closed", "SELECT window_start, count(*) n FROM tumble(s, ts, '1 hour') GROUP BY 1"))
	p.insert(1, 100, 1, 200)
	p.exec(fmt.Sprintf(replaceFinal, "closed", minutesWhereTrue))
	p.expect("closed", "1|1")
	p.s.CheckReplay(t)
}
