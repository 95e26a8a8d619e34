// Package accesscmd implements the commands that manage credentials or use them directly: key,
// token, issuer, login, logout, context, whoami, ui and api.
package accesscmd
