// Package alteration has only a test. It measures the pauses of real clients while their queue is altered, converted
// and renamed. "make alteration" runs the long form. internal/sim makes such changes under faults.
package alteration
