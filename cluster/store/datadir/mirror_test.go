package datadir

import (
	"os"
	"strings"
	"testing"
)

func TestOpenRepairsFromMirrors(t *testing.T) {
	path := newFormedDir(t)
	d := mustOpen(t, path, createOptions("n1"))
	owner, want := d.Identity().Owner(), Security{Locked: true, Changes: 2}
	if err := d.SetSecurity(want); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ file, old, damaged string }{ // if old is empty, the file is deleted
		{identityName + mirrorSuffix, "", ""},
		{identityName, "", ""},
		{identityName, "}", ""},
		{identityName, `"c1"`, `"c3"`},
		{identityName, `"format": 1`, `"format": 3`},
		{securityName + mirrorSuffix, "true", "tsue"},
		{securityName, "", ""},
		{securityName, "}", ""},
		{securityName, "locked", "lockee"},
		{securityName, ":2", ":6"},
	} {
		good, _ := os.ReadFile(d.filePath(tt.file))
		removeFiles(tt.file)(t, path)
		if tt.old != "" {
			mustWrite(t, d.filePath(tt.file), strings.Replace(string(good), tt.old, tt.damaged, 1))
		}
		if d.CheckIdentity() == nil {
			t.Errorf("%v: a scrub finds nothing", tt)
		}
		d.Close()
		d = mustOpen(t, path, createOptions("n1"))
		if got, _, err := d.Security(); got != want || err != nil || d.Identity().Owner() != owner || d.CheckIdentity() != nil {
			t.Errorf("%v: got %v of %s (%v), want %v of %s", tt, got, d.Identity().Owner(), err, want, owner)
		}
	}

	mustWrite(t, d.filePath(securityName), `{"locked":false,"changes":3}`)
	d.Close()
	if got, _, err := mustOpen(t, path, createOptions("n1")).Security(); got != (Security{Changes: 3}) {
		t.Errorf("an older version's change was replaced by %v (%v)", got, err)
	}
}
