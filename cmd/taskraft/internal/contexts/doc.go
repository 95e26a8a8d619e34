// Package contexts stores the clusters that a user has logged in to. It keeps the master addresses
// and a token for each cluster, in one file that only the user may read.
package contexts
