package argsource

import (
	"regexp"
	"strings"
	"testing"
)

// formatSource returns the inputs of s and its error, separated by bars.
func formatSource(s Source) string {
	var all []string
	for in, err := range s {
		if err != nil {
			return strings.Join(append(all, err.Error()), "|")
		}
		values := append([]string(nil), in.Values...)
		for i, name := range in.Names {
			values[i] = strings.TrimPrefix(name+"="+values[i], "=")
		}
		all = append(all, strings.Join(values, ","))
	}
	return strings.Join(all, "|")
}

func TestSources(t *testing.T) {
	lines := func(text string) Source { return Lines(strings.NewReader(text), "f", nil) }
	table := func(text string, wanted ...string) Source {
		return Table(strings.NewReader(text), "f", wanted, func(string) {})
	}
	numbers := func(list string) Source {
		s, err := Range(list)
		if err != nil {
			return func(yield func(Input, error) bool) { yield(Input{}, err) }
		}
		return s
	}
	const sweep = "lr=0.1,seed=1|lr=0.2,seed=2"
	for i, c := range []struct {
		source Source
		want   string // a trailing … makes it a prefix
	}{
		{lines("a b\n\n c\n  \nd"), "a b| c|d"},
		{lines("\ufeffa\r\nb\r\n"), "a|b"},
		{lines("\xff\xfea\x00\r\x00\n\x00\xe9\x00"), "a|é"},
		{lines("abc\nd\xe9f\n"), "abc|f:2: not UTF-8…"},
		{lines("abc\x00def\x00"), "f contains NUL bytes…"},
		{lines(strings.Repeat(strings.Repeat(" ", 1023)+"\n", 5000) + "a"), "a"},
		{Lines(strings.NewReader("a\tb\nc\td\n"), "f", regexp.MustCompile(`\t`)), "a,b|c,d"},
		{NulSeparated(strings.NewReader("a\x00b\nc\x00d"), "f", nil), "a|b\nc|d"},
		{numbers("1,3,5-9:2"), "1|3|5|7|9"},
		{numbers("08..10"), "08|09|10"},
		{numbers("2--2:3"), "2|-1"},
		{numbers("1-5:0"), `"1-5:0" has a step of 0`},
		{numbers("a-z"), `"a-z" is not a range…`},
		{table("lr,seed\n0.1,1\n0.2,2\n"), sweep},
		{table("My sweep;\r\n\r\nlr;seed\r\n0.1;1\r\n;\r\n0.2; 2\r\n"), sweep},
		{table("Sweep, second try\nlr\tseed\n0.1\t1\n0.2\t2\n", "seed"), sweep},
		{table(`{"lr":0.1,"seed":"1"}` + "\n" + `{"lr":0.2,"seed":2}`), sweep},
		{table(`[{"a":null,"b":{"c": [1, 2]}}]`), `a=,b={"c":[1,2]}`},
		{table("url\na\nb\n", "url"), "url=a|url=b"},
		{table("name,n\na,1\nTotal,1\n"), `name=a,n=1|f:3: the last row, "Total", looks like a total row…`},
		{table("name,n\na,1\nTotal,2\nb,3\n"), "name=a,n=1|name=Total,n=2|name=b,n=3"},
		{table("a,b\n1\n"), "f:2: the row has 1 of the header's 2 cells…"},
		{table("a,b\n1,2,3\n", "a"), `f:2: cell 3, "3", has no name…`},
		{table(",lr,seed\n0,0.1,1\n1,0.2,2\n", "lr"), sweep},
		{table(`"","lr","seed"` + "\n" + `"1",0.1,1` + "\n" + `"2",0.2,2`), sweep},
		{table(",Name\n0,ann\n"), "Name=ann"},
		{table("\tName\n0\tann\n"), "Name=ann"},
		{table("\tName\n0\tann\n", "name"), "Name=ann"},
		{table("a,b,\n1,2,3\n", "a"), `f:2: cell 3, "3", has no name…`},
		{table("a\tb\r\n\r\n5\" disk\t\"x\"\"y\"\r\n\"1\n2\"\t3\r\n4\t6\"", "a"), "a=5\" disk,b=x\"y|a=1\n2,b=3|a=4,b=6\""},
		{table("a\n5\" disk\n", "a"), `a=5" disk`},
		{table("a\tb\n1\t\"open\n2\t3\n", "a"), "f:3: column…"},
		{table("a\tb\n5\"\t\"open\n2\t3\n", "a"), "f:2: column…"},
		{table(""), ""},
		{Product(Values([]string{"a", "b"}, nil), table("n\n1\n2\n")), "a,n=1|a,n=2|b,n=1|b,n=2"},
		{Product(numbers("1-3"), Values(nil, nil)), ""},
		{Pair(numbers("1-2"), lines("a\nb\n")), "1,a|2,b"},
		{Pair(numbers("1-2"), lines("a\n")), "1,a|" + ErrUneven.Error()},
		{Pair(numbers("1"), lines("a\nb\n")), "1,a|" + ErrUneven.Error()},
		{Pair(lines("a\n\nb\n\n"), lines("1\n\n2\n")), "a,1|b,2"},
		{Pair(lines("a\n\nc\nd\n"), lines("1\n2\n\n4\n")), "a,1|only one of the paired lists has a blank line…"},
		{Pair(numbers("1-2"), NulSeparated(strings.NewReader("a\x00\x00c"), "f", nil)), "1,a|only one…"},
		{numbers("1-0,0--1"), ""},
		{numbers("1..0,1-0:1,2-1"), "1|0|1|0|2|1"},
		{Group(numbers("1-5"), 2), "1,2|3,4|5"},
	} {
		got := formatSource(c.source)
		if want, cut := strings.CutSuffix(c.want, "…"); got != want && (!cut || !strings.HasPrefix(got, want)) {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}
