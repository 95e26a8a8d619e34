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
	"github.com/taskraft/taskraft/internal/security/redact"
)

type switchValue struct{ p, isSet *bool }

// Switch returns a Value for a boolean. It accepts the usual words for true and false, and a flag
// without a value means true.
func Switch(p *bool) Value { return &switchValue{p, nil} }

// OptionalSwitch is like Switch, for a setting whose absence differs from false. It sets *isSet to
// true when a value is specified.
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

// SwitchOrMode returns a Value for a switch with a third state, as in --ordered=strict. It sets *p
// to "on", "off" or mode.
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

// FromQuantityError converts a parse error of package quantity into an *Invalid. It returns other
// errors unchanged.
func FromQuantityError(err error) error {
	bad, ok := errors.AsType[*quantity.ParseError](err)
	if !ok {
		return err
	}
	return &Invalid{Problem: bad.Problem, Want: bad.Want}
}

// toInvalidWithRange converts a parse error of package quantity into an *Invalid, for a value with
// a limited range. The result names that range, which want describes, and tells the user which
// syntax to write. It returns other errors unchanged.
func toInvalidWithRange(err error, want string) error {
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

// Text returns a Value for any text that check accepts. A nil check accepts every text.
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

// Match returns a check that requires the whole text to match the regular expression expr. what
// describes a valid text in the error, such as "a name".
func Match(what, expr string) func(string) error {
	// Compile lazily, because every process declares the flags of all commands but checks few of
	// them.
	re := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("^(?:" + expr + ")$") })
	return func(s string) error {
		if !re().MatchString(s) || strings.HasSuffix(s, "\n") {
			return &Invalid{Problem: "not " + what, Want: expr}
		}
		return nil
	}
}

// OneOf returns a check that accepts only the listed words.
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
			e.Do = "did you mean " + near + "?"
			e.Wrong = s
			e.Right = near
		}
		return e
	}
}

type intValue[T ~int | ~int32 | ~int64 | ~uint32 | ~uint64] struct {
	p         *T
	low, high int64
	isSet     *bool
}

// Int returns a Value for an integer from low to high. If isSet is not nil, *isSet becomes true
// when a number is specified, for options whose absence has a meaning.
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

// Duration returns a Value for a duration with a unit, from low to high.
func Duration(p *time.Duration, low, high time.Duration) Value {
	return &durationValue{p, low, high}
}

func (v *durationValue) Set(texts []string) error {
	want := fmt.Sprintf("duration like 500ms, min %s max %s", ShortDuration(v.low), ShortDuration(v.high))
	d, err := quantity.ParseDuration(texts[0])
	if err != nil {
		return withSuggestion(toInvalidWithRange(err, want), texts[0], texts[0]+"s")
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

// ShortDuration formats d without the zero components that time.Duration prints: 10m instead of
// 10m0s.
func ShortDuration(d time.Duration) string { return quantity.FormatDuration(d) }

type sizeValue struct {
	p         *int64
	low, high int64
}

// Size returns a Value for a number of bytes from low to high, with or without a unit.
func Size(p *int64, low, high int64) Value { return &sizeValue{p, low, high} }

func (v *sizeValue) Set(texts []string) error {
	want := fmt.Sprintf("%s to %s", FormatSize(v.low), FormatSize(v.high))
	n, err := quantity.ParseSize(texts[0])
	if err != nil {
		return toInvalidWithRange(err, want)
	}
	if n < v.low || n > v.high {
		return &Invalid{Problem: "out of range", Want: want}
	}
	*v.p = n
	return nil
}

func (v *sizeValue) String() string { return FormatSize(*v.p) }

// FormatSize formats n bytes in the largest binary unit that divides n.
func FormatSize(n int64) string { return quantity.FormatSize(n) }

type listValue struct {
	p     *[]string
	check func(string) error
}

// List returns a Value for any number of texts that check accepts.
func List(p *[]string, check func(string) error) Value { return &listValue{p, check} }

func (v *listValue) Set(texts []string) error {
	texts = TrimTrailingEmpty(texts)
	for _, s := range texts {
		if v.check == nil {
			continue
		}
		if err := v.check(s); err != nil {
			return fmt.Errorf("%q: %w", redact.URL(s), err)
		}
	}
	*v.p = slices.Clone(texts)
	return nil
}

// TrimTrailingEmpty drops the empty item that a trailing comma produces, as in "a:1,b:1,". Use it
// only for lists of alternatives. In a list of filter conditions, a missing item would make the
// filter match more.
func TrimTrailingEmpty(texts []string) []string {
	if n := len(texts) - 1; n > 0 && texts[n] == "" {
		return texts[:n]
	}
	return texts
}

func (v *listValue) String() string { return strings.Join(*v.p, ",") }

type timeValue struct{ p *time.Time }

// Time returns a Value for a point in time, in RFC 3339 format or as date(1) prints it.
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
