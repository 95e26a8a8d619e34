// Package records reads files of records, in the forms in which users and programs save them. It
// converts JSON, YAML, CSV and TSV to JSON objects, and preserves values as they were written:
// dates stay text, and numbers keep their digits. An ambiguous file is rejected with an error that
// gives the line and the expected form.
package records
