package settings

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

type switchValue struct{ p, isSet *bool }

// Switch is true or false, in the words that people have for them, or a flag without a
// value.
func Switch(p *bool) Value { return &switchValue{p, nil} }

// OptionalSwitch is a Switch whose absence means something else than false: given becomes
// true once it is there.
func OptionalSwitch(p, isSet *bool) Value { return &switchValue{p, isSet} }

func (v *switchValue) Set(texts []string) error {
	on, err := quantity.ParseBool(texts[0])
	if err != nil {
		return &Invalid{Problem: "not a boolean", Want: "true or false"}
	}
	*v.p = on
	if v.isSet != nil {
		*v.isSet = true
	}
	return nil
}

func (v *switchValue) String() string { return strconv.FormatBool(*v.p) }

type modeValue struct {
	p    *string
	mode string
}

// SwitchOrMode is a switch with a third position, as in --ordered=strict. It sets "on", "off" or that mode.
func SwitchOrMode(p *string, mode string) Value { return &modeValue{p, mode} }

func (v *modeValue) Set(texts []string) error {
	switch on, err := quantity.ParseBool(texts[0]); {
	case strings.EqualFold(texts[0], v.mode):
		*v.p = v.mode
	case err != nil:
		return &Invalid{Problem: "not a known mode", Want: "true, false or " + v.mode}
	case on:
		*v.p = "on"
	default:
		*v.p = "off"
	}
	return nil
}

func (v *modeValue) String() string { return *v.p }

// FromQuantityError is why package quantity could not read a value, as a setting says it.
func FromQuantityError(err error) error {
	bad, ok := errors.AsType[*quantity.ParseError](err)
	if !ok {
		return err
	}
	return &Invalid{Problem: bad.Problem, Want: bad.Want}
}

// fromQuantityErrorInRange is why package quantity could not read a value that has to be in a range.
func fromQuantityErrorInRange(err error, want string) error {
	bad, ok := errors.AsType[*quantity.ParseError](err)
	if !ok {
		return err
	}
	return &Invalid{Problem: bad.Problem, Want: want, Do: "write " + bad.Want}
}

type textValue struct {
	p     *string
	check func(string) error
}

// Text is any text that check accepts; nil accepts all.
func Text(p *string, check func(string) error) Value { return &textValue{p, check} }

func (v *textValue) Set(texts []string) error {
	if v.check != nil {
		if err := v.check(texts[0]); err != nil {
			return err
		}
	}
	*v.p = texts[0]
	return nil
}

func (v *textValue) String() string { return *v.p }

// Match returns a check for text that must match the whole expression.
func Match(what, expr string) func(string) error {
	// Every process declares the flags of all commands, and checks few of them.
	re := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("^(?:" + expr + ")$") })
	return func(s string) error {
		if !re().MatchString(s) || strings.HasSuffix(s, "\n") {
			return &Invalid{Problem: "not " + what, Want: expr}
		}
		return nil
	}
}

// OneOf returns a check for one of the listed words.
func OneOf(words ...string) func(string) error {
	return func(s string) error {
		if slices.Contains(words, s) {
			return nil
		}
		e := &Invalid{Problem: "unknown value", Want: strings.Join(words, ", ")}
		near := Nearest(s, slices.Values(words))
		if lower := strings.ToLower(strings.TrimSpace(s)); slices.Contains(words, lower) {
			near = lower
		}
		if near != "" {
			e.Do, e.Wrong, e.Right = "did you mean "+near+"?", s, near
		}
		return e
	}
}

type intValue[T ~int | ~int32 | ~int64 | ~uint32 | ~uint64] struct {
	p         *T
	low, high int64
	isSet     *bool
}

// Int is a whole number from low to high. set, if not nil, becomes true once the
// number is given, for options whose absence means something.
func Int[T ~int | ~int32 | ~int64 | ~uint32 | ~uint64](p *T, low, high int64, isSet *bool) Value {
	return &intValue[T]{p, low, high, isSet}
}

func (v *intValue[T]) Set(texts []string) error {
	n, err := strconv.ParseInt(texts[0], 10, 64)
	if err != nil || n < v.low || n > v.high {
		problem := "out of range"
		if err != nil {
			problem = "not a whole number"
		}
		return &Invalid{Problem: problem, Want: fmt.Sprintf("%d to %d", v.low, v.high)}
	}
	*v.p = T(n)
	if v.isSet != nil {
		*v.isSet = true
	}
	return nil
}

func (v *intValue[T]) String() string {
	if v.isSet != nil && !*v.isSet {
		return ""
	}
	return fmt.Sprint(*v.p)
}

type durationValue struct {
	p         *time.Duration
	low, high time.Duration
}

// Duration is a duration with its unit, from low to high.
func Duration(p *time.Duration, low, high time.Duration) Value {
	return &durationValue{p, low, high}
}

func (v *durationValue) Set(texts []string) error {
	want := fmt.Sprintf("duration like 500ms, min %s max %s", ShortDuration(v.low), ShortDuration(v.high))
	d, err := quantity.ParseDuration(texts[0])
	if err != nil {
		return withSuggestion(fromQuantityErrorInRange(err, want), texts[0], texts[0]+"s")
	}
	if d < v.low || d > v.high {
		return &Invalid{Problem: "out of range", Want: want}
	}
	*v.p = d
	return nil
}

func (v *durationValue) String() string {
	if *v.p == 0 {
		return ""
	}
	return ShortDuration(*v.p)
}

// ShortDuration is d without the zero parts that time.Duration prints: 10m, not 10m0s.
func ShortDuration(d time.Duration) string { return quantity.FormatDuration(d) }

type sizeValue struct {
	p         *int64
	low, high int64
}

// Size is a number of bytes from low to high, with or without a unit.
func Size(p *int64, low, high int64) Value { return &sizeValue{p, low, high} }

func (v *sizeValue) Set(texts []string) error {
	want := fmt.Sprintf("%s to %s", FormatSize(v.low), FormatSize(v.high))
	n, err := quantity.ParseSize(texts[0])
	if err != nil {
		return fromQuantityErrorInRange(err, want)
	}
	if n < v.low || n > v.high {
		return &Invalid{Problem: "out of range", Want: want}
	}
	*v.p = n
	return nil
}

func (v *sizeValue) String() string { return FormatSize(*v.p) }

// FormatSize prints bytes in the largest binary unit that divides them.
func FormatSize(n int64) string { return quantity.FormatSize(n) }

type listValue struct {
	p     *[]string
	check func(string) error
}

// List is any number of texts that check accepts.
func List(p *[]string, check func(string) error) Value { return &listValue{p, check} }

func (v *listValue) Set(texts []string) error {
	texts = TrimTrailingEmpty(texts)
	for _, s := range texts {
		if v.check == nil {
			continue
		}
		if err := v.check(s); err != nil {
			return fmt.Errorf("%q: %w", s, err)
		}
	}
	*v.p = slices.Clone(texts)
	return nil
}

// TrimTrailingEmpty leaves out the nothing behind a last comma, as in a:1,b:1, where it adds
// nothing. It is not for lists of conditions: without one of them more would match.
func TrimTrailingEmpty(texts []string) []string {
	if n := len(texts) - 1; n > 0 && texts[n] == "" {
		return texts[:n]
	}
	return texts
}

func (v *listValue) String() string { return strings.Join(*v.p, ",") }

type timeValue struct{ p *time.Time }

// Time is a moment: RFC 3339, or what date prints.
func Time(p *time.Time) Value { return &timeValue{p} }

func (v *timeValue) Set(texts []string) error {
	t, err := quantity.ParseTime(texts[0], time.Local)
	if err != nil {
		return withSuggestion(FromQuantityError(err), texts[0], guessTime(texts[0], time.Now()))
	}
	*v.p = t
	return nil
}

func (v *timeValue) String() string {
	if v.p.IsZero() {
		return ""
	}
	return v.p.Format(time.RFC3339Nano)
}
