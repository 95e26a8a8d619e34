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

// parameters holds the query parameters of a database URL, keyed by normalized name. Reading a
// parameter with take removes it.
type parameters map[string]parameter

type parameter struct{ name, value string }

// normalizeName maps spellings such as ssl-mode, ssl_mode and sslMode to the same string.
func normalizeName(word string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(word))
}

func parseParameters(query string) (parameters, error) {
	values, err := url.ParseQuery(query)
	if err != nil { // ParseQuery has dropped a parameter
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

// take removes the parameters with these synonymous names, and returns the first non-empty value.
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

// securityParameter matches the names of parameters that affect the security of a connection.
var securityParameter = regexp.MustCompile(`ssl|tls|cert|crypt|secur|verif|gss|cipher|pub(lic)?key|driveroptions|defaultfile`)

// checkRemaining returns an error if a remaining parameter affects security, and therefore must not
// be ignored. The other parameters configure the application's own pool and driver.
func (p parameters) checkRemaining() error {
	for _, name := range p.names() {
		if securityParameter.MatchString(normalizeName(name)) {
			return fmt.Errorf("the parameter %s is not supported: configure TLS with sslmode, sslrootcert, sslcert and sslkey (PEM files)", name)
		}
	}
	return nil
}
