// Package blobcall uploads and downloads blobs for clients and workers, and decides which values have to be blobs.
package blobcall
