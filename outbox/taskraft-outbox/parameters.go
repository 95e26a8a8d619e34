package main

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// parameters is the query of a database URL, by folded name. Reading a parameter removes it.
type parameters map[string]parameter

type parameter struct{ name, value string }

// normalizeName makes one word of ssl-mode, ssl_mode and sslMode.
func normalizeName(word string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(word))
}

func parseParameters(query string) (parameters, error) {
	values, err := url.ParseQuery(query)
	if err != nil { // it has dropped a parameter
		return nil, errors.New("cannot read the URL's parameters: separate them with &, and percent-encode % and ; in values")
	}
	p := parameters{}
	for name, list := range values {
		for _, value := range list {
			if old, ok := p[normalizeName(name)]; ok && old.value != value {
				return nil, fmt.Errorf("the parameter %s has two values", name)
			}
			p[normalizeName(name)] = parameter{name, value}
		}
	}
	return p, nil
}

// take removes parameters that mean the same, and returns the value of the first that has one.
func (p parameters) take(names ...string) (value string) {
	for _, name := range names {
		if value == "" {
			value = p[normalizeName(name)].value
		}
		delete(p, normalizeName(name))
	}
	return value
}

func (p parameters) names() (names []string) {
	for _, key := range slices.Sorted(maps.Keys(p)) {
		names = append(names, p[key].name)
	}
	return names
}

// securityParameter matches the names of parameters that protect a connection.
var securityParameter = regexp.MustCompile(`ssl|tls|cert|crypt|secur|verif|gss|cipher|pub(lic)?key|driveroptions|defaultfile`)

// checkRemaining rejects the remaining parameters that must not be ignored. The others configure the
// application's own pool and driver.
func (p parameters) checkRemaining() error {
	for _, name := range p.names() {
		if securityParameter.MatchString(normalizeName(name)) {
			return fmt.Errorf("the parameter %s is not supported: configure TLS with sslmode, sslrootcert, sslcert and sslkey (PEM files)", name)
		}
	}
	return nil
}
