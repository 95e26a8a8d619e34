// Import imports the price lists of a thousand shops, one of which has uploaded more lists than all
// the others together.
//
//	import -masters 127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420
//
// All lists go through one queue, in which the shops take turns. The other shops' lists are
// therefore imported within moments, instead of waiting behind the busiest shop. With -share=false
// they do wait.
//
// The workers run in this process, but could run anywhere else, and masters may crash during the
// import. If the cluster has a key, set TASKRAFT_TOKEN to a token with the roles operate, submit
// and work on the queue "imports".
package main
