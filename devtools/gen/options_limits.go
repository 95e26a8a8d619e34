package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// limit is the range of an option: nanoseconds of a duration, bytes of a string, or a number. It is read from the
// option's description, so that users are told exactly what is checked.
type limit struct{ least, most int64 }

// unlimited are the strings that have a syntax instead of a size.
var unlimited = []string{"queue", "cmd", "payload_blob", "traceparent", "tracestate"}

const quantity = `(a|-?\d+(?:,\d{3})*)(?: (ms|second|minute|hour|day|year|byte|KiB)s?)?`

var (
	limitText = regexp.MustCompile(`(?:[Ff]rom ` + quantity + ` to|[Aa]t most) ` + quantity + `[.,](?: |$)`)
	timeUnits = map[string]time.Duration{
		"ms": time.Millisecond, "second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour, "year": 365 * 24 * time.Hour,
	}
)

// scalar returns "string", "int", "bool" or "duration", and "" for any other type.
func (o option) scalar() string {
	switch {
	case o.Desc.IsList():
		return ""
	case timeKind(o.Field) == "duration", o.name == "backoff": // a pair of durations with one range
		return "duration"
	}
	return map[protoreflect.Kind]string{protoreflect.StringKind: "string", protoreflect.Int32Kind: "int", protoreflect.BoolKind: "bool"}[o.Desc.Kind()]
}

func (o option) limited() bool {
	return o.scalar() != "" && o.scalar() != "bool" && !slices.Contains(unlimited, o.name)
}

// parseLimit reads the only range in a description.
func parseLimit(scalar, description string) (l limit, ok bool) {
	found := limitText.FindAllStringSubmatch(description, -1)
	if len(found) != 1 {
		return l, false
	}
	m, ok := found[0], true
	if m[1] != "" {
		l.least, ok = parseQuantity(scalar, m[1], m[2])
	}
	most, valid := parseQuantity(scalar, m[3], m[4])
	l.most = most
	return l, ok && valid && l.least < l.most
}

func parseQuantity(scalar, number, unit string) (int64, bool) {
	factor := map[string]int64{"string byte": 1, "string KiB": 1 << 10, "int ": 1}[scalar+" "+unit]
	if scalar == "duration" {
		factor = int64(timeUnits[unit])
	}
	n, err := strconv.ParseInt(strings.NewReplacer("a", "1", ",", "").Replace(number), 10, 64)
	return n * factor, err == nil && factor != 0
}

func goLimits(options []option) string {
	var b strings.Builder
	for _, o := range options {
		switch name := o.goName(); {
		case !o.limited():
		case o.scalar() == "string":
			fmt.Fprintf(&b, "Max%s = %d // bytes\n", name, o.most)
		case o.scalar() == "int":
			fmt.Fprintf(&b, "Min%s = %d\nMax%[1]s = %[3]d\n", name, o.least, o.most)
		default:
			const ms = int64(time.Millisecond)
			fmt.Fprintf(&b, "Min%s = %d * time.Millisecond\nMax%[1]s = %[3]d * time.Millisecond\n", name, o.least/ms, o.most/ms)
		}
	}
	return "// The smallest and the largest value of each option.\nconst (\n" + b.String() + ")\n"
}

// sdkLimit returns the size of a string, or a range in parentheses, in seconds for a duration.
func (o option) sdkLimit() string {
	seconds := func(ns int64) string { return strconv.FormatFloat(time.Duration(ns).Seconds(), 'f', -1, 64) }
	switch o.scalar() {
	case "string":
		return strconv.FormatInt(o.most, 10)
	case "int":
		return fmt.Sprintf("(%d, %d)", o.least, o.most)
	}
	return fmt.Sprintf("(%s, %s)", seconds(o.least), seconds(o.most))
}

func pythonLimits(options []option) string {
	rows := map[string]string{}
	for _, o := range options {
		if o.limited() {
			rows[o.scalar()] += fmt.Sprintf("    %q: %s,\n", o.name, o.sdkLimit())
		}
	}
	return fmt.Sprintf("_INTEGERS = {\n%s}\n_SECONDS = {\n%s}\n_TEXTS = {\n%s}\n", rows["int"], rows["duration"], rows["string"])
}

func typeScriptLimits(options []option) string {
	var b strings.Builder
	for _, o := range options {
		if o.limited() {
			check := map[string]string{"string": "text", "int": "integer", "duration": "seconds"}[o.scalar()]
			fmt.Fprintf(&b, "  %s: %s(%s),\n", o.name, check, strings.Trim(o.sdkLimit(), "()"))
		}
	}
	return "const LIMITS = {\n" + b.String() + "};\n"
}
