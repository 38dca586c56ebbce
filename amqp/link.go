package amqp

// LinkProduct is the client property "product" of Warren's shovels, federation links and migrations. A Warren
// recognises links by this property.
const LinkProduct = "Warren"
