package quantity

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

var sizePattern = regexp.MustCompile(`^\s*([0-9]{1,20}(?:\.[0-9]{1,20})?)\s*([A-Za-z]*)\s*$`)

// sizeUnits maps the lower-case names of units to their sizes in bytes.
var sizeUnits = map[string]int64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// ParseSize parses a number of bytes with an optional, case-insensitive unit: 10 MB is ten million,
// and 10MiB or 10Mi is ten times 2²⁰. It rejects 10M, because programs disagree about the meaning
// of a single letter. Fractions are rounded down to whole bytes.
func ParseSize(s string) (int64, error) {
	invalid := &ParseError{Problem: "not a size", Want: "a number of B, KiB, MiB, GiB, kB, MB or GB"}
	m := sizePattern.FindStringSubmatch(s)
	if m == nil {
		return 0, invalid
	}
	number, name := m[1], strings.ToLower(m[2])
	if len(name) == 1 && strings.Contains("kmgt", name) {
		letter := strings.ToUpper(name)
		return 0, &ParseError{
			Problem: fmt.Sprintf("%s can mean %sB or %siB", letter, letter, letter),
			Want:    fmt.Sprintf("%s%sB for powers of 1000, or %s%siB for powers of 1024", number, letter, number, letter),
		}
	}
	unit, ok := sizeUnits[name]
	if !ok || (unit == 1 && strings.Contains(number, ".")) {
		return 0, invalid
	}
	n, _ := new(big.Rat).SetString(number) // sizePattern has validated the number
	n.Mul(n, new(big.Rat).SetInt64(unit))
	bytes := new(big.Int).Quo(n.Num(), n.Denom())
	if !bytes.IsInt64() {
		return 0, &ParseError{Problem: "too large", Want: "less than 8 EiB"}
	}
	return bytes.Int64(), nil
}
