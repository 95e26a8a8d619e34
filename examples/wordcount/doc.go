// Wordcount counts the words of text files with a map step and a reduce step. It submits a batch
// with one task for each part of the files, and one task that waits for all of them.
//
//	wordcount -masters 127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420 FILE…
//
// The workers run in this process, but could run anywhere else, and masters may crash during the
// run. If the cluster has a key, set TASKRAFT_TOKEN to a token with the roles submit and work on
// the queue "wordcount".
package main
