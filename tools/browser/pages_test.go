package browser

import (
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// hostile is a name that changes the page if it is inserted as HTML.
const hostile = `<img src=x onerror="document.title='taken'"> 🐇 "'&`

// TestUse goes through a typical session, from the login to a restart of the broker, without an error or a warning.
func TestUse(t *testing.T) {
	n := testbroker.Start(t)
	at := n.URL
	b := open(t, at)
	ask(t, at, "PUT", "queues/%2F/"+url.PathEscape(hostile), `{"durable":true}`)

	ask(t, at, "PUT", "users/viewer", `{"password":"viewer","tags":"monitoring"}`)

	// A wrong password, then the right one.
	do(b, chromedp.EmulateViewport(1600, 900))
	do(b, chromedp.Navigate(at+"/"))
	b.fill("name", "guest")
	b.fill("password", "wrong")
	b.click("Log in")
	b.shows("The name or the password is wrong.")
	b.fill("password", "guest")
	b.click("Log in")
	b.shows("No problems found.")
	b.sees("/^Cluster: ./.test(document.querySelector('.cluster').textContent)")

	useQueue(b)
	useVHost(b)
	administer(t, b, at)
	b.click("Cluster")
	b.click("Log")
	b.shows("invalid credentials") // caused by the wrong password above

	visitAll(t, b)

	// The broker restarts, and the page continues; then the session ends, and the page continues after a login.
	n.Stop()
	b.script(poll)
	b.shows("消息代理没有响应，正在重试")
	n.Start()
	b.sees("!document.querySelector('.bar')")
	b.heard() // discards the errors from while the broker was down
	ask(t, at, "PUT", "users/guest", `{"password":"new","tags":"administrator"}`)
	b.script(poll)
	b.shows("会话已结束")
	b.fill("password", "new")
	b.click("登录")
	b.sees("!document.querySelector('dialog')")

	// A user with the tag monitoring is offered only pages to look at.
	b.click("退出登录")
	b.fill("name", "viewer")
	b.fill("password", "viewer")
	b.click("登录")
	b.sees("document.querySelector('#menu a[href=\"#/cluster\"]') && " +
		"!document.querySelector('#menu a[href=\"#/users\"]')")
	b.quiet()
}

// useVHost checks that the dialogs of a vhost offer the types of queues.
func useVHost(b *browser) {
	const offered = "document.querySelector('dialog[open] [name=default_queue_type] option[value=quorum]')"
	b.click("Access")
	b.click("Vhosts")
	b.click("New vhost")
	b.sees(offered)
	b.fill("name", "typed")
	b.click("Create vhost")
	b.with("[...document.querySelectorAll('button:enabled')]"+ // the table of limits has such buttons too
		".find(e => e.innerText.trim() === 'Edit' && !e.closest('table'))", "e.click()")
	b.sees(offered)
	b.click("Save")
	b.shows("Saved.")
}

// useQueue follows a queue from its creation to its deletion.
func useQueue(b *browser) {
	b.click("Queues")
	b.shows(hostile)
	b.click("New queue")
	b.sees("document.querySelector('dialog [name=type] option[value=quorum]')")
	b.fill("name", "letters")
	b.click("Create queue")
	b.sees("document.querySelector('h1').innerText === 'letters'")
	b.click("Publish")
	b.fill("payload", `{"number": 9007199254740993}`)
	b.click("Publish")
	b.shows("Published.")
	b.click("Messages")
	b.click(`{"number": 9007199254740993}`)
	b.shows("{\n  \"number\": 9007199254740993\n}")
	b.click("Close")
	b.click("letters")
	b.click("Bind")
	b.fill("from", "amq.topic")
	b.fill("key", hostile)
	b.click("Bind")
	b.shows("Bound.")
	b.shows(hostile)
	b.sees("document.querySelector('.figures dd').innerText === '1'")
	b.click("Delete")
	b.sees("document.querySelector('dialog .danger').disabled")
	b.fill("confirm", "letters")
	b.click("Delete")
	b.shows("Deleted.")
	b.sees("location.hash === '#/queues' && !document.querySelector('main').innerText.includes('letters')")
}

// pickPolicyKeys fills in the settings of the open policy and saves them. Then it removes one setting.
func pickPolicyKeys(b *browser) {
	for _, key := range []string{"max-length", "ha-mode", "expire-anywhere", "dead-letter-exchange"} {
		b.choose("[name=add]", key)
		b.sees("document.querySelector('[name=" + key + "]')")
	}
	b.fill("max-length", "seven")
	b.click("Save")
	b.shows("max-length must be a whole number.")
	b.fill("max-length", "9007199254740993")
	b.fill("dead-letter-exchange", "7") // stays a string
	b.fill("definition", `{"queue-mode": "lazy"}`)
	b.usable()
	b.click("Save")
	b.shows("ha-mode all")
	b.click("Edit")
	b.sees("document.querySelector('[name=max-length]')?.value === '9007199254740993'")
	b.script(`document.querySelector('[aria-label="Remove ha-mode"]').click()`)
	b.sees("!document.querySelector('[name=ha-mode]')")
	b.click("Save")
	b.sees("!document.querySelector('dialog') && !document.body.innerText.includes('ha-mode')")
	for _, setting := range []string{"dead-letter-exchange 7", "expire-anywhere true", "queue-mode lazy"} {
		b.shows(setting)
	}
}

// administer changes a policy, an upstream and the node's mode.
func administer(t *testing.T, b *browser, at string) {
	// A policy, whose matches are shown before it is saved.
	b.click("Policies")
	b.click("New policy")
	b.fill("name", "short")
	b.fill("pattern", "🐇")
	b.shows("The policy matches 1, and applies to 1 of them")
	pickPolicyKeys(b)

	// An upstream is changed in place, and the node is put into maintenance.
	ask(t, at, "PUT", "parameters/federation-upstream/%2F/berlin", `{"value":{"uri":"amqp://localhost:1"}}`)
	b.click("Links")
	b.click("Federation")
	b.click("Edit")
	b.fill("value", `{"uri": "amqp://localhost:1", "max-hops": 3}`)
	b.script("document.querySelector('[name=check]').click()") // no broker listens at the address
	b.click("Save")
	b.shows(`{"max-hops":3}`)
	b.click("Cluster")
	b.click("Begin maintenance")
	b.sees("document.querySelector('dialog label b')")
	b.fill("confirm", do(b, chromedp.Evaluate[string]("document.querySelector('dialog label b').innerText")))
	b.click("Begin maintenance")
	b.click("End maintenance")
	b.sees("document.querySelector('td .state').innerText === 'running'")
}

// visitAll shows every page on a small phone, in Chinese, with dark colours, and with names that contain HTML.
func visitAll(t *testing.T, b *browser) {
	b.choose("[title=Theme]", "dark")
	b.choose("[title=Language]", "zh") // last: it translates the titles
	do(b, chromedp.EmulateViewport(320, 700))
	for _, page := range pages {
		b.visit(page.path)
		b.sees("document.querySelector('h1')?.innerText === '" + page.title + "' && " +
			"!document.querySelector('main .trouble')")
		b.usable()
		if by := do(b, chromedp.Evaluate[float64]("document.documentElement.scrollWidth - innerWidth")); by > 0 {
			t.Errorf("%s is %v pixels too wide", page.path, by)
		}
	}
	do(b, chromedp.EmulateViewport(1600, 900))
	b.visit("/queues/%2F/" + url.PathEscape(hostile))
	b.sees("document.querySelectorAll('canvas').length === 2 && document.querySelector('table tbody tr')")
	b.sees("!document.querySelector('img[src=x]') && document.title !== 'taken' && " +
		"document.documentElement.lang === 'zh-CN'")
	b.quiet()
}

// poll makes the page request data at once instead of some seconds later.
const poll = "dispatchEvent(new Event('changed'))"

// pages are the pages of the menu, with their Chinese titles.
var pages = []struct{ path, title string }{
	{"/", "概览"}, {"/queues", "队列"}, {"/exchanges", "交换机"}, {"/exchanges/%2F/amq.default", "（默认交换机）"},
	{"/topology", "拓扑"}, {"/connections", "客户端"}, {"/refused", "被拒绝的客户端"}, {"/disconnects", "断开记录"},
	{"/channels", "信道"}, {"/topics", "主题"}, {"/groups", "消费组"}, {"/devices", "设备"},
	{"/mqtt-topics", "MQTT 主题"}, {"/retained", "保留消息"}, {"/kafka-transactions", "Kafka 事务"},
	{"/policies", "策略"}, {"/traces", "消息跟踪"}, {"/shovels", "Shovel"}, {"/federation", "联邦"},
	{"/users", "用户"}, {"/users/guest", "guest"}, {"/vhosts", "虚拟主机"}, {"/vhosts/%2F", "/"},
	{"/definitions", "定义"}, {"/cluster", "集群"}, {"/log", "日志"}, {"/transactions", "事务"},
	{"/lag", "各分区滞后"}, {"/backups", "备份"},
}
