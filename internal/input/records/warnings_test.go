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
			"a: #fff\n":                     "a comment",
			"a: #fff\nb: 1\n":               "a comment",
			"a:\n  c: #fff\nb: 1\n":         "a comment",
			"a: order #12\n":                "a comment",
			"a: !urgent call\n":             "a tag",
			"a: &more\n":                    "an anchor",
			"a: {width:640}\n":              "without a value",
			"a: {to: Smith, Ann}\n":         "without a value",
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
