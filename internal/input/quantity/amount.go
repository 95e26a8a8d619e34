package quantity

import (
	"maps"
	"math"
	"slices"
	"strconv"
)

// ParseAmount parses the amount of a resource that tasks share: an integer, or a size.
func ParseAmount(s string) (uint64, error) {
	n, err := ParseSize(s)
	if parseErr, ok := err.(*ParseError); ok && parseErr.Problem == "not a size" {
		return 0, &ParseError{Problem: "not an amount", Want: "a whole number, or a size like 64GiB"}
	}
	return uint64(n), err
}

// FormatAmount formats an amount as a size if it is a multiple of 1 MiB, and otherwise as a number.
func FormatAmount(n uint64) string {
	if n >= 1<<20 && n%(1<<20) == 0 && n <= math.MaxInt64 {
		return FormatSize(int64(n))
	}
	return strconv.FormatUint(n, 10)
}

// FormatAmounts formats each amount as NAME=AMOUNT, sorted by name.
func FormatAmounts(amounts map[string]uint64) []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(amounts)) {
		out = append(out, name+"="+FormatAmount(amounts[name]))
	}
	return out
}
