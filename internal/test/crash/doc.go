// Package crash contains tests that run the warren program under extreme conditions: it is killed under load, its disk
// fills up, its files are damaged, and its queues grow much larger than its memory. `make test` runs a short version,
// `make crash` the long one. `make soak` also runs a test of this package, without faults: clients work for an hour,
// while the broker's use of resources is monitored.
//
// Most tests wait for elections, and run in parallel. Those that keep the processors or the disk busy, or that compare
// times, run alone.
//
// The model: clients record the messages that they have published, their confirms, and the acknowledgements with their
// times. After each restart all messages are read from every queue and compared with these records. A message that was
// confirmed and not acknowledged must exist exactly once, in the right order. A message that was never published, or
// was acknowledged well before the end, must not exist. All others may or may not exist, but must not change from then
// on. A stream keeps all of them, each at one offset for ever.
package crash
