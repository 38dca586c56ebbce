// Package ram implements queue.Log in memory. It is the log of queues and mirrors on nodes that trade durability for
// speed: a crash or a restart loses everything.
//
// Messages are kept by reference, and are copied neither when appended nor when read. When all logs together exceed a
// memory limit, a queue's new messages go to files, and continue to do so until all its messages in files are settled.
// A queue's messages in files are therefore always newer than those in memory. The files are a separate store.Store,
// which is emptied when the node starts; no message waits for a sync.
package ram
