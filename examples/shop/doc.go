// Shop is a web shop without a database: each cart is a workflow, which its pages ask and watch.
//
//	taskraft dev
//	shop -work    runs the carts
//	shop          serves http://127.0.0.1:8080
//
// Adding an item is a request that the cart answers. The checkout is answered as soon as the order is paid, and the
// workflow then packs and ships it while the status page follows. Kill workers and masters meanwhile: no click is lost or
// counted twice.
package main
