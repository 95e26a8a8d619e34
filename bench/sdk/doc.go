// Package sdk compares the Python SDK with Celery, the TypeScript SDK with BullMQ, and its workflows with
// Restate and DBOS.
//
// The measuring is done by a script in the SDK's language, which is the same for all systems:
// python/measure.py and typescript/measure.mjs. Each loads a small module with one system's calls. This
// package starts the servers, runs the scripts by turns, and reports the medians.
package sdk
