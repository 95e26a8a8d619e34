// Package redact hides the parts of a URL that can hold secrets, its user information and its
// query, for errors and logs. It does not parse URLs, because an error usually quotes an invalid
// one, such as a URL whose password has an unescaped slash.
package redact
