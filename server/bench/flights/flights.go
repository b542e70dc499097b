// Package flights provides the data of the flights benchmarks where no file of real flights is named: the same columns, generated from a fixed seed.
package flights

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/parquet-go/parquet-go"
)

// Rows is the size of the benchmarks' data.
const Rows = 3_000_000

// airports and routes, from each airport, give about as many groups as the real flights have.
const airports, routes = 230, 15

type flight struct {
	Date        int64  `parquet:"date,timestamp(microsecond:local)"`
	Delay       int64  `parquet:"delay"`
	Distance    int64  `parquet:"distance"`
	Origin      string `parquet:"origin,dict"`
	Destination string `parquet:"destination,dict"`
}

// Generate writes flights.parquet and airports.csv into a directory, and returns the path of the former.
func Generate(dir string, rows int64) (string, error) {
	var codes [airports]string
	var csv strings.Builder
	csv.WriteString("iata,name,city,state,country,latitude,longitude\n")
	for i := range codes {
		codes[i] = fmt.Sprintf("A%c%c", 'T'-i/26, 'A'+i%26)
		fmt.Fprintf(&csv, "%s,Airport %d,City %[2]d,S%d,USA,%d,%d\n", codes[i], i, i%50, 25+i%24, -70-i%50)
	}
	if err := os.WriteFile(filepath.Join(dir, "airports.csv"), []byte(csv.String()), 0o644); err != nil {
		return "", err
	}
	file, err := os.Create(filepath.Join(dir, "flights.parquet"))
	if err != nil {
		return "", err
	}
	const start, step = 978307200e6, 5e6 // 2001-01-01 and five seconds, in microseconds
	w, random := parquet.NewGenericWriter[flight](file, parquet.Compression(&parquet.Zstd), parquet.MaxRowsPerRowGroup(122_880)), rand.New(rand.NewPCG(1, 1))
	batch := make([]flight, 0, 4096)
	for i := int64(0); i < rows && err == nil; i++ {
		from := random.IntN(airports)
		to := (from*7 + random.IntN(routes)) % airports
		batch = append(batch, flight{start + i*step, int64(random.NormFloat64() * 30), int64(100 + from*to%2400), codes[from], codes[to]})
		if len(batch) == cap(batch) || i == rows-1 {
			_, err = w.Write(batch)
			batch = batch[:0]
		}
	}
	return file.Name(), errors.Join(err, w.Close(), file.Close())
}
