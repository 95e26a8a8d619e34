package cron

import (
	"fmt"
	"regexp"
	"strings"
)

// NormalizeZone returns the tz database's spelling of a time zone name, which may be in any case.
// An empty name stays empty.
func NormalizeZone(name string) (string, error) {
	name = strings.TrimSpace(name)
	switch strings.ToLower(name) {
	case "":
		return "", nil
	case "local", "localtime", "posixrules": // machine-specific zone files
		return "", fmt.Errorf("time zone %q differs between masters, want a name like Europe/Berlin", name)
	}
	_, err := LoadZone(name)
	if err == nil {
		return name, nil
	}
	for _, candidate := range []string{strings.ToUpper(name), titleCase(name)} {
		if _, err := LoadZone(candidate); err == nil {
			return candidate, nil
		}
	}
	for _, area := range []string{"Europe", "America", "Asia", "Africa", "Australia", "Pacific", "Atlantic", "Indian"} {
		if fullName := area + "/" + titleCase(strings.ReplaceAll(name, " ", "_")); !strings.Contains(name, "/") && isKnownZone(fullName) {
			return "", fmt.Errorf("unknown time zone %.64q, want %s", name, fullName)
		}
	}
	return "", err
}

func isKnownZone(zone string) bool {
	_, err := LoadZone(zone)
	return err == nil
}

var zoneWord = regexp.MustCompile(`[A-Za-z]+`)

// irregularWords holds the words of zone names that are not in title case, keyed by their
// lower-case form.
var irregularWords = func() map[string]string {
	words := make(map[string]string)
	for w := range strings.FieldsSeq("of au es US GB NZ CHAT SU UTC UCT GMT ACT LHI NSW IN McMurdo DumontDUrville ComodRivadavia " +
		"BajaNorte BajaSur DeNoronha EasterIsland") {
		words[strings.ToLower(w)] = w
	}
	return words
}()

// titleCase capitalizes each word of a zone name as the tz database does.
func titleCase(name string) string {
	return zoneWord.ReplaceAllStringFunc(strings.ToLower(name), func(w string) string {
		if spelling, ok := irregularWords[w]; ok {
			return spelling
		}
		return strings.ToUpper(w[:1]) + w[1:]
	})
}
