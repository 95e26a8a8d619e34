// Package faultbucket is an S3 bucket for tests that throttles requests and breaks downloads on
// demand. It implements only the requests that backups use, and checks no signature.
package faultbucket
