package rights

import (
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		{"submit:mail", "submit:mail"},
		{"submit:mail submit:build,mail", "submit:build,mail"},
		{"watch:team-a.* work: mail , build", "watch:team-a.* work:build,mail"},
		{"operate:a,* read", "operate read"},
		{"admin:*", "admin"},
		{"watch backup", "backup watch"},
		{"backup:mail", "a backup holds all queues"},
		{"", "no rights"},
		{"submit mail", `"mail" is no role`},
		{"Submit", `"Submit" is no role`},
		{"submit:", "the name of a queue is missing"},
		{"submit:a,,b", "the name of a queue is missing"},
		{"submit:Mail", `"Mail" names no queue`},
		{"submit:*mail", `"*mail" names no queue`},
		{"submit:" + strings.Repeat("a", 65), "at most 64 bytes"},
		{"admin:mail", "the role admin cannot be limited to queues"},
		{"watch:" + strings.Repeat("a", 3) + manyQueues(65), "at most 64 may be named"},
	} {
		got, err := Parse(splitGrants(c.in))
		text := strings.Join(got.Strings(), " ")
		if err != nil {
			text = err.Error()
		}
		if text != c.want && (err == nil || !strings.Contains(text, c.want)) {
			t.Errorf("%.60q: got %q, want %q", c.in, text, c.want)
		}
	}
}

// splitGrants splits s at the spaces between grants. It keeps the spaces within a list of queues.
func splitGrants(s string) (out []string) {
	for word := range strings.FieldsSeq(s) {
		if n := len(out); n > 0 && (strings.HasSuffix(out[n-1], ":") || word == "," || strings.HasSuffix(out[n-1], ",")) {
			out[n-1] += " " + word
			continue
		}
		out = append(out, word)
	}
	return out
}

func manyQueues(n int) string {
	var b strings.Builder
	for i := range n {
		b.WriteString("," + strings.Repeat("q", i%60+1) + string(rune('a'+i%26)))
	}
	return b.String()
}

func TestRolesApplyToMatchingQueues(t *testing.T) {
	r, err := Parse([]string{"operate:a.*", "submit:mail", "work"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		need  Role
		queue string
		want  bool
	}{
		{Watch, "a.b", true},
		{Read, "a.", true},
		{Operate, "a.b.c", true},
		{Operate, "ab", false},
		{Submit, "a.b", false},
		{Submit, "mail", true},
		{Submit, "mail2", false},
		{Command, "mail", false},
		{Watch, "mail", false},
		{Work, "anything", true},
		{Admin, "a.b", false},
	} {
		if got := r.May(c.need, c.queue); got != c.want {
			t.Errorf("%s in %s: %v", c.need, c.queue, got)
		}
	}
	for required, want := range map[Role][2]bool{Work: {true, true}, Watch: {false, true}, Submit: {false, true}, Admin: {false, false}} {
		if got := [2]bool{r.Everywhere(required), r.Somewhere(required)}; got != want {
			t.Errorf("%s everywhere and somewhere: %v", required, got)
		}
	}
}

// FuzzParse checks that the output of Strings parses to the same rights, and that no input grants
// the admin role without naming it.
func FuzzParse(f *testing.F) {
	for _, s := range []string{"submit:mail,team-a.*", "admin", "work:*\x00watch:", "read:a\x00read", "operate:a*b"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		grants := strings.Split(s, "\x00")
		r, err := Parse(grants)
		if err != nil {
			return
		}
		again, err := Parse(r.Strings())
		if err != nil || !slices.Equal(again.Strings(), r.Strings()) {
			t.Fatalf("%q becomes %q, and that %q (%v)", grants, r.Strings(), again.Strings(), err)
		}
		if r.Somewhere(Admin) != slices.ContainsFunc(grants, func(g string) bool {
			name, _, _ := strings.Cut(g, ":")
			return strings.TrimSpace(name) == "admin"
		}) {
			t.Fatalf("%q allows everything: %v", grants, r.Somewhere(Admin))
		}
	})
}
