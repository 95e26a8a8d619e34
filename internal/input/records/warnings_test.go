package records

import (
	"strings"
	"testing"
)

func TestValidButSuspiciousInputGetsOneWarning(t *testing.T) {
	for name, cases := range map[string]map[string]string{
		"f.csv": {
			"a,b\nx,1\nGenerated on Dec 29, 2026\n":     "footer",
			"a,b\nx,1\ny,1\n,2\n":                       "summary row",
			"a,b\nx,1\nAverage,1\nCount,1\n":            "summary row",
			"a,b\n-,(kg)\nx,1\n":                        "units",
			"a,b\n,1\n,2\n":                             "",
			"a,b\nx,1\n,y\ngenerated,2\n":               "",
			"a,b\nCreated by Ann,1\nCreated by Bob,2\n": "",
		},
		"f.yaml": {
			"a: order #12\n":                "a comment",
			"a: '#fff' #white\nb: # none\n": "",
			"a: #list\n  - &x 1 # one\n":    "",
		},
	} {
		for text, want := range cases {
			keys := []string{"a", "b"}
			var ofRecords, ofRows []string
			for r, err := range Read(strings.NewReader(text), Options{Name: name, Keys: keys}) {
				ofRecords = append(ofRecords, r.Doubts...)
				if err != nil {
					t.Errorf("%q: %v", text, err)
				}
			}
			for r := range Rows(strings.NewReader(text), name, keys) {
				ofRows = append(ofRows, r.Doubts...)
			}
			for _, got := range [][]string{ofRecords, ofRows} {
				if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
					t.Errorf("%q: got %q, want %q", text, got, want)
				}
			}
		}
	}
}

func TestInputThatLosesTextIsRejected(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"f.csv", "a,b,c\nx,y\n", "2 of the header's 3 cells"},
		{"f.yaml", "a: #fff\n", "a comment"},
		{"f.yaml", "a: #fff\nb: 1\n", "a comment"},
		{"f.yaml", "a:\n  c: #fff\nb: 1\n", "a comment"},
		{"f.yaml", "a: !urgent call\n", "a tag"},
		{"f.yaml", "a: &more\n", "an anchor"},
		{"f.yaml", "a: {width:640}\n", "without a value"},
		{"f.yaml", "a: {to: Smith, Ann}\n", "without a value"},
	} {
		keys := []string{"a", "b", "c"}
		var errs [2]error
		for _, err := range Read(strings.NewReader(c.text), Options{Name: c.name, Keys: keys}) {
			errs[0] = err
		}
		for _, err := range Rows(strings.NewReader(c.text), c.name, keys) {
			errs[1] = err
		}
		for _, err := range errs {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: got %v, want %q", c.text, err, c.want)
			}
		}
	}
}
