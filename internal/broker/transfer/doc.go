// Package transfer moves the contents of a backup into a broker. The management API calls it, and mqctl directs the
// steps.
package transfer
