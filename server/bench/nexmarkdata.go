package bench

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// The constants of Nexmark's generator.
const (
	epochEvents    = 50 // one person, three auctions, 46 bids
	epochAuctions  = 3
	firstID        = 1000
	hotEvery       = 100 // every hundredth person and auction is hot until the next such one
	activePeople   = 1000
	activeAuctions = 100
	idLead         = 10 // a bid may name a person or an auction that is this far in the future
	channelCount   = 10_000
	sideInputRows  = 10_000
)

var (
	firstNames  = strings.Fields("Peter Paul Luke John Saul Vicky Kate Julie Sarah Deiter Walter")
	lastNames   = strings.Fields("Shultz Abrams Spencer White Bartels Walton Smith Jones Noris")
	cities      = strings.Split("Phoenix,Los Angeles,San Francisco,Boise,Portland,Bend,Redmond,Seattle,Kent,Cheyenne", ",")
	states      = strings.Fields("AZ CA ID OR WA WY")
	hotChannels = strings.Fields("Google Facebook Baidu Apple")
	// nexmarkStart is shortly before midnight, so that queries by day see two days.
	nexmarkStart = time.Date(2025, 1, 1, 23, 59, 0, 0, time.UTC)
)

// auctionSite generates Nexmark's events by the rules of nexmark/nexmark, but seeded, and with bidders who are people.
type auctionSite struct {
	*rand.Rand
	spacing  time.Duration
	channels [][2]string // name and URL; the hot ones come first
}

// generateNexmark gives the events for the tables of nexmark/schema.sql, in at least ten ticks. Events come 10,000 a second,
// and fewer than a million are spread over 100 seconds, so that there are always several windows.
func generateNexmark(tables []engineTable, events int) (ticks []tick) {
	g := &auctionSite{Rand: rand.New(rand.NewPCG(1, 1)), spacing: max(100*time.Microsecond, 100*time.Second/time.Duration(events))}
	g.makeChannels()
	var builders []*row.Builder
	for _, t := range tables {
		builders = append(builders, row.NewBuilder(nil, t.schema))
	}
	people, auctions, bids, side := builders[0], builders[1], builders[2], builders[3]
	for i := range sideInputRows {
		side.AppendRow(row.Row{row.NewInt(int64(i)), row.NewText(strconv.Itoa(i))})
	}
	for n := range events {
		switch place := n % epochEvents; {
		case place == 0:
			people.AppendRow(g.person(n))
		case place <= epochAuctions:
			auctions.AppendRow(g.auction(n))
		default:
			bids.AppendRow(g.bid(n))
		}
		if (n+1)%min(tickRows, events/10) == 0 || n+1 == events {
			t := tick{}
			for i, b := range builders {
				t[tables[i].id] = delta.Delta{Relation: tables[i].id, Rows: b.NewRecord()}
			}
			ticks = append(ticks, t)
		}
	}
	return ticks
}

func (g *auctionSite) makeChannels() {
	url := func() string {
		return fmt.Sprintf("https://www.nexmark.com/%s/%s/%s/item.htm?query=1", g.words(5, '_'), g.words(5, '_'), g.words(5, '_'))
	}
	for _, name := range hotChannels {
		g.channels = append(g.channels, [2]string{name, url()})
	}
	for i := range channelCount {
		c := [2]string{"channel-" + strconv.Itoa(i), url()}
		if id := int64(int32(bits.Reverse32(uint32(i)))); g.IntN(10) > 0 {
			c[1] += fmt.Sprint("&channel_id=", max(id, -id))
		}
		g.channels = append(g.channels, c)
	}
}

func (g *auctionSite) person(n int) row.Row {
	r, size := row.Row{nexmarkID(n / epochEvents)}, 8
	for _, text := range []string{g.oneOf(firstNames) + " " + g.oneOf(lastNames), g.words(7, ' ') + "@" + g.words(5, ' ') + ".com",
		fmt.Sprintf("%04d %04d %04d %04d", g.IntN(1e4), g.IntN(1e4), g.IntN(1e4), g.IntN(1e4)), g.oneOf(cities), g.oneOf(states)} {
		r, size = append(r, row.NewText(text)), size+len(text)
	}
	return append(r, g.time(n, 0), g.padding(200-size))
}

func (g *auctionSite) auction(n int) row.Row {
	name, description, initial := g.words(20, ' '), g.words(100, ' '), g.price()
	horizon := (activeAuctions * epochEvents / epochAuctions * g.spacing).Milliseconds()
	return row.Row{nexmarkID(n/epochEvents*epochAuctions + n%epochEvents - 1), row.NewText(name), row.NewText(description),
		row.NewInt(initial), row.NewInt(initial + g.price()), g.time(n, 0), g.time(n, 1+g.Int64N(2*horizon)),
		g.somebody(n, 0), row.NewInt(10 + g.Int64N(5)), g.padding(500 - 48 - len(name) - len(description))}
}

func (g *auctionSite) bid(n int) row.Row {
	last := (n/epochEvents+1)*epochAuctions - 1
	auction := last / hotEvery * hotEvery
	if oldest := max(last-activeAuctions, 0); g.IntN(2) == 0 {
		auction = oldest + g.IntN(last-oldest+1+idLead)
	}
	channel := g.channels[g.IntN(len(hotChannels))]
	if g.IntN(2) == 0 {
		channel = g.channels[len(hotChannels)+g.IntN(channelCount)]
	}
	return row.Row{nexmarkID(auction), g.somebody(n, 1), row.NewInt(g.price()), row.NewText(channel[0]), row.NewText(channel[1]), g.time(n, 0), g.padding(100 - 32)}
}

// somebody is three times in four the hot seller (hot 0) or the hot bidder (hot 1), else any active person.
func (g *auctionSite) somebody(n, hot int) row.Value {
	last := n / epochEvents
	if g.IntN(4) > 0 {
		return nexmarkID(last/hotEvery*hotEvery + hot)
	}
	active := min(last+1, activePeople)
	return nexmarkID(last + 1 - active + g.IntN(active+idLead))
}

func nexmarkID(n int) row.Value { return row.NewInt(int64(firstID + n)) }

// time is that of event n plus some milliseconds, cut to milliseconds.
func (g *auctionSite) time(n int, later int64) row.Value {
	return row.NewTimestamp((nexmarkStart.Add(time.Duration(n)*g.spacing).UnixMilli() + later) * 1000)
}

func (g *auctionSite) price() int64 { return int64(math.Round(math.Pow(10, 6*g.Float64()) * 100)) }

func (g *auctionSite) oneOf(list []string) string { return list[g.IntN(len(list))] }

func (g *auctionSite) letters(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = 'a' + byte(g.IntN(26))
	}
	return b
}

// words has 3 to below-1 characters, of which one in 13 is the separator.
func (g *auctionSite) words(below int, separator byte) string {
	b := g.letters(3 + g.IntN(below-3))
	for i := range b {
		if g.IntN(13) == 0 {
			b[i] = separator
		}
	}
	return strings.TrimSpace(string(b))
}

// padding has size letters on average, give or take a fifth.
func (g *auctionSite) padding(size int) row.Value {
	spread := (size + 2) / 5
	return row.NewText(string(g.letters(size - spread + g.IntN(2*spread))))
}
