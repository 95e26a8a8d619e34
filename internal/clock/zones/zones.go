package zones

import (
	"archive/zip"
	_ "embed"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"
)

//go:embed tzdata.zip
var embeddedZip string

// database is a tz database, with a file for each zone.
type database struct {
	files   fs.FS
	version string // such as 2026a; empty if unknown
}

var chosenDatabase = sync.OnceValue(func() database {
	return newestDatabase(os.Getenv("ZONEINFO"), "/usr/share/zoneinfo", "/usr/share/lib/zoneinfo", "/usr/lib/locale/TZ", "/etc/zoneinfo")
})

// newestDatabase returns the embedded database, unless one of the directories has a later version.
func newestDatabase(dirs ...string) database {
	embedded, err := zip.NewReader(strings.NewReader(embeddedZip), int64(len(embeddedZip)))
	if err != nil {
		panic("the embedded time zone database is corrupt: " + err.Error())
	}
	newest := database{embedded, readVersion(embedded)}
	for _, dir := range dirs {
		files := os.DirFS(dir)
		// Versions sort as strings, because they are a year and letters.
		if version := readVersion(files); version > newest.version {
			newest = database{files, version}
		}
	}
	return newest
}

var versionPattern = regexp.MustCompile(`^(?:# version )?(\d{4}[a-z]+)`)

// readVersion returns the version at the start of a database's tzdata.zi or +VERSION, or "".
func readVersion(files fs.FS) string {
	for _, name := range []string{"tzdata.zi", "+VERSION"} {
		f, err := files.Open(name)
		if err != nil {
			continue
		}
		head, _ := io.ReadAll(io.LimitReader(f, 64)) // an unreadable file names no version
		_ = f.Close()
		if match := versionPattern.FindSubmatch(head); match != nil {
			return string(match[1])
		}
	}
	return ""
}

// Version returns the version of the database that Load uses, such as 2026a.
func Version() string { return chosenDatabase().version }

// loadedZones maps the names of the loaded time zones to their *time.Location.
var loadedZones sync.Map

// Load returns the time zone with the given name. An empty name means UTC. A name that the chosen
// database lacks is left to time.LoadLocation, which finds the zones that only the host has.
func Load(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	if zone, ok := loadedZones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := chosenDatabase().load(name)
	if err != nil {
		return nil, err
	}
	loadedZones.Store(name, zone)
	return zone, nil
}

func (d database) load(name string) (*time.Location, error) {
	data, err := fs.ReadFile(d.files, name)
	if err != nil {
		return time.LoadLocation(name)
	}
	return time.LoadLocationFromTZData(name, data)
}
