package settings

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/pflag"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
	"github.com/taskraft/taskraft/internal/security/redact"
)

// Input holds all sources from which values are resolved.
type Input struct {
	Flags *pflag.FlagSet
	Args  []string // the command line, to report the positions of flags
	Env   map[string]string
	File  *File // nil if there is no file
	// Context supplies values with a lower precedence than those of File.
	Context Context
}

// Context holds the values from the login context that the user has selected.
type Context struct {
	Name   string
	Values map[string][]string // keyed by Row.Path
}

// Environ returns the TASKRAFT_ variables of a list in the format of os.Environ, as a map.
func Environ(environ []string) map[string]string {
	m := make(map[string]string)
	for _, kv := range environ {
		if key, value, ok := strings.Cut(kv, "="); ok && strings.HasPrefix(key, "TASKRAFT_") {
			m[key] = value
		}
	}
	return m
}

// Resolve sets each row's value from the source with the highest precedence, and returns all
// problems.
func (t Table) Resolve(in Input) []Problem {
	var out []Problem
	for _, r := range t {
		out = append(out, r.resolve(in)...)
	}
	return out
}

func (r *Row) resolve(in Input) []Problem {
	var out []Problem
	set := func(texts []string, o Origin) {
		err := r.Value.Set(texts)
		if err == nil {
			err = r.checkTexts(texts)
		}
		if err != nil {
			out = append(out, r.newProblem(texts, o, err))
		}
		r.origin = o
	}
	r.origin = Origin{Kind: "default"}
	if r.Default != "" {
		set(r.split(r.Default), r.origin)
	}
	isSet := false
	if texts, ok := in.Context.Values[r.Path]; ok && r.Path != "" {
		isSet = true
		set(texts, Origin{"context", in.Context.Name})
	}
	if in.File != nil && r.Path != "" {
		if v, ok := in.File.values[r.Path]; ok {
			isSet = true
			set(v.texts, Origin{"file", in.File.location(v.line)})
		}
	}
	env, inEnv := in.Env[r.Env]
	inEnv = inEnv && r.Env != ""
	if inEnv && env == "" {
		inEnv = false
		isSet = true // already rejected, so do not also report it as missing
		out = append(out, Problem{
			Where: r.Where(), Problem: "set but empty", Got: r.Env + `=""`, Want: r.expectedSyntax(),
			Do: "unset " + r.Env + " or give it a value",
		})
	}
	texts := r.flagTexts(in.Flags)
	switch {
	case len(texts) > 0:
		isSet = true
		set(r.mergeFlagTexts(texts, in.Args, &out), Origin{"flag", "--" + r.Flag})
	case inEnv:
		isSet = true
		set(r.split(env), Origin{"env", r.Env})
	}
	if r.Required && !isSet {
		out = append(out, Problem{Where: r.Where(), Problem: "missing", Want: r.expectedSyntax(), Do: r.advice()})
	}
	return out
}

// checkTexts rejects mistakes that are common to all kinds of value:
//   - an empty filter condition, which an unset variable produces in --kind "$KIND"
//   - text that is not UTF-8, which the masters do not accept
//   - white space or typographic quotes around a text that was pasted or read from a file
func (r *Row) checkTexts(texts []string) error {
	_, onePath := r.Value.(pathValue)
	_, paths := r.Value.(pathsValue)
	_, isText := r.Value.(*textValue)
	for _, s := range texts {
		bare := trimTypographicQuotes(strings.TrimSpace(s))
		switch {
		case r.Narrows && !r.Whole && !r.List && isBlank(s):
			return r.emptyError()
		case !r.Bytes && !onePath && !paths && !utf8.ValidString(s):
			return &Invalid{Problem: "not UTF-8", Want: "UTF-8", Do: "write it in UTF-8"}
		case !r.Whole && isText && bare != s:
			return &Invalid{Problem: "has surrounding whitespace or typographic quotes", Want: strconv.Quote(bare), Do: "remove them"}
		}
	}
	return nil
}

// trimTypographicQuotes returns s without the typographic quotes that enclose all of it.
func trimTypographicQuotes(s string) string {
	if bare := strings.TrimRight(strings.TrimLeft(s, "“„«"), "”“»"); bare != "" && len(s) > len(bare)+len("«") && !strings.ContainsAny(bare, "“„«") {
		return bare
	}
	return s
}

func isBlank(s string) bool { return strings.TrimSpace(s) == "" }

func (r *Row) emptyError() error {
	return &Invalid{Problem: "given, but empty", Want: r.expectedSyntax(), Do: "remove it or give it a value, and check for an unset shell variable"}
}

// mergeFlagTexts combines the values of a repeated flag. For a row that is not a list, it returns
// the first value, and adds a problem to out if another value differs.
func (r *Row) mergeFlagTexts(texts, args []string, out *[]Problem) []string {
	if r.List {
		return r.mergeListFlagTexts(texts, out)
	}
	if slices.ContainsFunc(texts, func(s string) bool { return s != texts[0] }) {
		*out = append(*out, Problem{
			Where: "--" + r.Flag, Problem: "given " + strconv.Itoa(len(texts)) + " times with different values, as arguments " + r.argPositions(args),
			Got: quoteAll(texts), Want: "one value", Do: "keep only one",
		})
	}
	return texts[:1]
}

// mergeListFlagTexts splits and concatenates the values of a list flag, and adds any problems to
// out.
func (r *Row) mergeListFlagTexts(texts []string, out *[]Problem) []string {
	labels, pairs := r.Value.(*pairsValue)
	pairs = pairs && !labels.joined
	var all []string
	for _, s := range texts {
		pair, err := s, error(nil)
		switch {
		case isBlank(s) && !r.Whole:
			err = r.emptyError()
		case pairs:
			pair, err = parseSinglePair(r.Flag, s)
		}
		switch {
		case err != nil:
			*out = append(*out, r.newProblem([]string{s}, Origin{Kind: "flag"}, err))
		case pairs:
			all = append(all, pair)
		default:
			all = append(all, r.split(s)...)
		}
	}
	return all
}

func (r *Row) split(s string) []string {
	if !r.List || r.Whole {
		return []string{s}
	}
	parts := splitCommas(s)
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return parts
}

func (r *Row) newProblem(texts []string, o Origin, err error) Problem {
	p := Problem{Where: r.Where(), Problem: err.Error(), Got: quoteAll(texts), Do: r.advice()}
	if o.Kind != "flag" {
		p.Got += " from " + o.String()
	}
	if bad, ok := errors.AsType[*Invalid](err); ok {
		p.Want, p.Fix = bad.Want, Fix{r.Flag, bad.Wrong, bad.Right}
		p.Problem = strings.Replace(err.Error(), bad.Error(), bad.Problem, 1)
		if bad.Do != "" {
			p.Do = bad.Do
		}
	}
	if slices.ContainsFunc(texts, syntaxhint.IsCurlyQuoted) && !strings.Contains(p.Problem, "quotes") {
		p.Do = syntaxhint.CurlyQuotes
	}
	return p
}

func (r *Row) expectedSyntax() string {
	if r.Arg == "" {
		return "true or false"
	}
	return r.Arg
}

func (r *Row) advice() string {
	switch {
	case r.Example != "":
		return "for example --" + r.Flag + " " + shellquote.Join(r.Example)
	case r.Default != "":
		return "omit it to use the default, " + r.Default
	}
	return "see --help"
}

func quoteAll(texts []string) string {
	const maxBytes = 100
	q := make([]string, len(texts))
	for i, s := range texts {
		s = redact.URL(s)
		if len(s) > maxBytes {
			s = strings.ToValidUTF8(s[:maxBytes], "") + "…"
		}
		q[i] = strconv.Quote(s)
	}
	return strings.Join(q, " and ")
}

// UnknownEnv returns a problem for each TASKRAFT_ variable that belongs to no row of all and is not
// listed in others, unless Kubernetes has set it.
func UnknownEnv(env map[string]string, all Table, others []string) []Problem {
	known := slices.Clone(others)
	for _, r := range all {
		if r.Env != "" {
			known = append(known, r.Env)
		}
	}
	var out []Problem
	for _, key := range slices.Sorted(maps.Keys(env)) {
		if slices.Contains(known, key) || isKubernetesServiceVariable(key, env) {
			continue
		}
		p := Problem{Where: key, Problem: "unknown TASKRAFT_ variable", Do: "unset it"}
		if near := Nearest(key, slices.Values(known)); near != "" {
			p.Problem += " (did you mean " + near + "?)"
		}
		out = append(out, p)
	}
	return out
}
