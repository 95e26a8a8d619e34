package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
)

// order is the payload of the benchmark's tasks: about 300 bytes of JSON. operations.py and
// operations.mts declare the same fields.
type order struct {
	ID    int         `json:"id"`
	Email string      `json:"email"` // unique to the order
	Paid  bool        `json:"paid"`
	Note  string      `json:"note"`
	Lines []orderLine `json:"lines"`
}

type orderLine struct {
	SKU   string  `json:"sku"`
	Count int     `json:"count"`
	Price float64 `json:"price"`
}

// noteWords has words outside ASCII and words that JSON escapes, which take slower paths in codecs.
var noteWords = strings.Fields(`please leave the parcel at our back door before noon or ring twice Zürich "fragile" 東京`)

// drawOrders returns the first n orders of a seed. Their ids count from 0.
func drawOrders(seed uint64, n int) []order {
	random := rand.New(rand.NewPCG(seed, 0))
	orders := make([]order, n)
	for i := range orders {
		words := make([]string, 5+random.IntN(25))
		for j := range words {
			words[j] = noteWords[random.IntN(len(noteWords))]
		}
		lines := make([]orderLine, 1+random.IntN(4))
		for j := range lines {
			lines[j] = orderLine{SKU: fmt.Sprintf("A-%d", random.IntN(1e6)), Count: 1 + random.IntN(9), Price: float64(random.IntN(1e4)) / 100}
		}
		email := fmt.Sprintf("u%x.%d@example.org", random.Uint32(), i)
		orders[i] = order{ID: i, Email: email, Paid: random.IntN(2) == 0, Note: strings.Join(words, " "), Lines: lines}
	}
	return orders
}

// toJSON encodes a value of this package, all of which have a JSON form.
func toJSON(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return data
}

// mapSlice returns the result of convert for each item.
func mapSlice[From, To any](items []From, convert func(From) To) []To {
	converted := make([]To, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}
