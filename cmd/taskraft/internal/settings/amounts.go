package settings

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

type amountsValue struct {
	p        *map[string]uint64
	maxItems int
}

// Amounts returns a Value for up to maxItems resource amounts, such as gpu=2 or mem=64GiB.
func Amounts(p *map[string]uint64, maxItems int) Value { return &amountsValue{p, maxItems} }

func (v *amountsValue) Set(texts []string) error {
	texts = TrimTrailingEmpty(texts)
	if len(texts) > v.maxItems {
		return &Invalid{Problem: "too many", Want: fmt.Sprintf("at most %d", v.maxItems)}
	}
	m := make(map[string]uint64, len(texts))
	for _, s := range texts {
		name, text, found := strings.Cut(s, "=")
		name = strings.TrimSpace(name)
		if !found || name == "" || strings.ContainsFunc(name, unicode.IsControl) {
			return fmt.Errorf("%q: %w", s, &Invalid{Problem: "not a resource name with an amount", Want: "name=amount"})
		}
		n, err := quantity.ParseAmount(text)
		if err != nil {
			return fmt.Errorf("%q: %w", s, FromQuantityError(err))
		}
		if old, duplicate := m[name]; duplicate && old != n {
			return fmt.Errorf("%q: %w", s, &Invalid{Problem: "name given twice with different amounts", Want: "each name once"})
		}
		m[name] = n
	}
	*v.p = m
	return nil
}

func (v *amountsValue) String() string { return strings.Join(quantity.FormatAmounts(*v.p), ",") }
