package records

import (
	"strings"
	"testing"
)

func TestTablesFromSpreadsheets(t *testing.T) {
	o := Options{Keys: []string{"kind", "cmd", "payload"}, Values: []string{"payload"}}
	for text, want := range map[string]string{
		"cmd\necho a\necho b\n":                   `{"cmd":"echo a"} {"cmd":"echo b"}`,
		"Nightly jobs\n\"Cmd\"\necho a\n":         `{"cmd":"echo a"}`,
		"kind,payload.n:number\na,1.50\n":         `{"kind":"a","payload":{"n":1.50}}`,
		"payload.b:bool,payload.l:json\nTRUE,[1]": `{"payload":{"b":true,"l":[1]}}`,
		"kind,payload.n:text\na,5\n":              `{"kind":"a","payload":{"n":"5"}}`,
		"kind,payload.n\na,5\nsum,6\n": `{"kind":"a","payload":{"n":"5"}} payload.n: 5 is sent as the string "5": name the column payload.n:number ` +
			`if the handler expects a number, or payload.n:text {"kind":"sum","payload":{"n":"6"}}`,
		"kind;payload.n:number\na;1,5\n":        `line 2: payload.n: "1,5" is not a number such as 1234.5: use a decimal point, and no thousands separators, units or leading zeros`,
		"kind,payload.n:number\na,5\nTotal,5\n": `{"kind":"a","payload":{"n":5}} line 3: the last row, "Total", looks like a total row: remove it, or move it up if it is data`,
	} {
		var got []string
		for r, err := range Read(strings.NewReader(text), o) {
			if err != nil {
				got = append(got, err.Error())
				break
			}
			got = append(append(got, string(r.Data)), r.Doubts...)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q:\n got %s\nwant %s", text, strings.Join(got, " "), want)
		}
	}
}
