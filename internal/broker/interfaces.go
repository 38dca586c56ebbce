package broker

import "github.com/warrenmq/warren/queue"

// These optional interfaces are found by type assertions. Without the lines below, a renamed method would still
// compile, and would silently switch its feature off.
var (
	_ queue.AccountOwner      = (*VHost)(nil)
	_ queue.CheckOwner        = (*VHost)(nil)
	_ queue.SelectorOwner     = (*VHost)(nil)
	_ queue.SubscriptionOwner = (*VHost)(nil)

	_ queue.AccountOwner = systemOwner{}

	_ queue.RefusalHandler  = (*destination)(nil)
	_ queue.LetterSource    = (*destination)(nil)
	_ queue.OriginPublisher = (*destination)(nil)
	_ queue.RefusalHandler  = (*returnablePublish)(nil)

	_ Standalone = (*memoryLog)(nil)
)
