// The libraries that the Go code of docs/recipes imports. TestGoRecipes adds that code, and the SDK of this checkout.
module myapp

go 1.27.0

require (
	github.com/getsentry/sentry-go v0.50.1
	github.com/standard-webhooks/standard-webhooks/libraries v1.4.2
	golang.org/x/sys v0.48.0 // indirect
	golang.org/x/text v0.42.0 // indirect
)
