package redact

import (
	"regexp"
	"strings"
)

// Placeholder stands for a hidden secret.
const Placeholder = "xxxxx"

var (
	// cutCredentialsPattern matches a URL whose port is no number. That is the start of USER:PASSWORD,
	// if a list was split at a comma in the password.
	cutCredentialsPattern = regexp.MustCompile(`^([A-Za-z][\w+.-]*://)[^/:@?\[]*:\d*[^/@?\d][^/@]*$`)

	schemePattern    = regexp.MustCompile(`^[A-Za-z][\w+.-]*://`)
	urlInTextPattern = regexp.MustCompile(`[A-Za-z][\w+.-]*://(?:\\.|[^\s"\\])*`)
)

// URL hides the user information and the query of a value that may be a URL. A value without a
// scheme counts as a URL only if it has the form USER:PASSWORD@HOST.
func URL(value string) string {
	if cut := cutCredentialsPattern.FindStringSubmatch(value); cut != nil {
		return cut[1] + Placeholder
	}
	return hideSecrets(value)
}

func hideSecrets(value string) string {
	scheme := schemePattern.FindString(value)
	rest := value[len(scheme):]
	at := strings.LastIndex(rest, "@")
	if scheme == "" && !strings.Contains(rest[:at+1], ":") {
		return value
	}
	address, query, _ := strings.Cut(rest, "?")
	if at >= len(address) { // either the password has a question mark, or the query has an at sign
		return scheme + Placeholder
	}
	if at >= 0 {
		address = Placeholder + address[at:]
	}
	if query != "" {
		address += "?" + Placeholder
	}
	return scheme + address
}

// Text hides the secrets of each URL with a scheme in a message. A URL ends at a space or a double quote.
func Text(message string) string {
	return urlInTextPattern.ReplaceAllStringFunc(message, func(match string) string {
		url := strings.TrimRight(match, ":,;.')") // the message's own punctuation
		return hideSecrets(url) + match[len(url):]
	})
}
