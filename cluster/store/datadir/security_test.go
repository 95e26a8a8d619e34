package datadir

import "testing"

func TestSecurityIsRepaired(t *testing.T) {
	d := mustOpen(t, newFormedDir(t), Options{Name: "n1", measureSpace: ampleSpace})
	want := Security{Locked: true, Changes: 2}
	if err := d.SetSecurity(want); err != nil {
		t.Fatal(err)
	}
	for _, damaged := range []string{`{"locked":tsue,"changes":2}`, `{"lockee":true,"changes":2}`} {
		mustWrite(t, d.filePath(securityName), damaged)
		if d.CheckIdentity() == nil {
			t.Errorf("%s was accepted", damaged)
		}
		if err := d.RewriteIdentity(); err != nil {
			t.Fatal(err)
		}
		if got, _, err := d.Security(); got != want || err != nil || d.CheckIdentity() != nil {
			t.Errorf("after the repair of %s: got %v (%v), want %v", damaged, got, err, want)
		}
	}
}
