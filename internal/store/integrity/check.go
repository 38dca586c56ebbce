package integrity

// A CheckReport is the result of `mqctl check`, which reads stored data without a node.
type CheckReport struct {
	Damaged  []Finding `json:"damaged"`
	Warnings []Finding `json:"warnings"` // damage to data that is no longer needed

	Queues   int   `json:"queues"`   // that have messages
	Messages int   `json:"messages"` // damaged or not
	Bytes    int64 `json:"bytes"`    // read
}

// A Finding is damage to one file, or its effect on one queue.
type Finding struct {
	VHost    string `json:"vhost"`
	Queue    string `json:"queue"`
	Exchange string `json:"exchange,omitempty"` // in place of Queue, for a system queue
	Messages int    `json:"messages"`           // that cannot be read
	Inexact  bool   `json:"inexact,omitempty"`  // Messages is an upper bound
	File     string `json:"file"`               // relative to the checked path
	Problem  string `json:"problem"`
}

// A CheckProgress is a line of the output of `warren check`, which mqctl reads. The last line has the report.
type CheckProgress struct {
	Done   int64        `json:"done"` // bytes
	Total  int64        `json:"total"`
	Report *CheckReport `json:"report,omitempty"`
}
