// Shop is a web shop without a database. Each cart is a workflow, and the pages send it requests
// and watch the values that it publishes.
//
//	taskraft dev
//	shop -work    runs the carts
//	shop          serves http://127.0.0.1:8080
//
// Adding an item is a request that the cart answers. The checkout is answered as soon as the order
// is paid, and the workflow then packs and ships the order while the status page shows its
// progress. Kill workers and masters at any time: no click is lost or counted twice.
package main
