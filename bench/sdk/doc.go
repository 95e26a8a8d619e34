// Package sdk compares the Python SDK with Celery, the TypeScript SDK with BullMQ, and TypeScript
// workflows with Restate and DBOS.
//
// A script in the SDK's language does the measuring, and is the same for all systems:
// python/measure.py or typescript/measure.mjs. It loads a small module with one system's calls.
// This package starts the servers, runs the script against each system in turn, and reports the
// medians.
package sdk
