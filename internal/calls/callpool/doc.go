// Package callpool assigns call ids to the calls that a master makes on behalf of HTTP and Faktory
// clients that send no call ids of their own. The master can then retry such a call at the next
// leader, and the call takes effect only once (S3).
package callpool
