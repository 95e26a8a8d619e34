package zones

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestNewestDatabaseIsUsed(t *testing.T) {
	embedded := newestDatabase()
	tokyo, err := fs.ReadFile(embedded.files, "Asia/Tokyo")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		file, text, version string
		hours               int
	}{
		{"tzdata.zi", "# version 2025b\n", embedded.version, -7}, // Vancouver stopped changing its clocks in 2026
		{"tzdata.zi", "# version unknown\n", embedded.version, -7},
		{"tzdata.zi", "# version 2999a-dirty\n", "2999a", 9},
		{"+VERSION", "2999b\n", "2999b", 9},
	} {
		host := t.TempDir()
		if err := os.Mkdir(filepath.Join(host, "America"), 0o700); err != nil {
			t.Fatal(err)
		}
		for name, content := range map[string][]byte{tt.file: []byte(tt.text), "America/Vancouver": tokyo} {
			if err := os.WriteFile(filepath.Join(host, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		chosen := newestDatabase("", filepath.Join(host, "missing"), host)
		zone, err := chosen.load("America/Vancouver")
		if err != nil {
			t.Fatal(err)
		}
		if _, offset := time.Date(2026, 12, 15, 0, 0, 0, 0, zone).Zone(); chosen.version != tt.version || offset != tt.hours*3600 {
			t.Errorf("%q: version %s with offset %d s, want %s with %d h", tt.text, chosen.version, offset, tt.version, tt.hours)
		}
	}
}

func TestLoadRejectsOtherNames(t *testing.T) {
	for _, name := range []string{"Europe", "Europe/Nowhere", "+VERSION", "../zoneinfo/UTC", "/etc/localtime"} {
		if _, err := Load(name); err == nil {
			t.Errorf("%q was loaded", name)
		}
	}
}
