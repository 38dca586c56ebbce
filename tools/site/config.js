// The site that `make site` builds from docs/. See docs/decisions/0057-site.md.
// The Makefile runs VitePress in .cache/site, on a copy of docs/, and names the repository's root in WARREN_ROOT.
import { existsSync, globSync, readFileSync } from 'node:fs'
import { posix as path } from 'node:path'
import { slug } from 'github-slugger'

const github = 'https://github.com/warrenmq/warren'
const root = process.env.WARREN_ROOT
const docs = `${root}/docs`
const asIndex = (file) => file.replace(/(^|\/)README\.md$/, '$1index.md')

// Navigation. A page is listed under its first heading, so a new one needs no entry here.
const item = (file, text) => ({
  text: text ?? readFileSync(`${docs}/${file}`, 'utf8').match(/^# (.*)/m)[1].replaceAll('`', ''),
  link: `/${asIndex(file)}`,
})
const pages = (pattern) => globSync(pattern, { cwd: docs }).sort()
const byTitle = (pattern) => pages(pattern).map((file) => item(file)).sort((a, b) => a.text.localeCompare(b.text, 'en'))

function entrance(text, folder, lesson = `${folder}/kill-a-node.md`) {
  const usual = {
    [`${folder}/README.md`]: 'Start',
    [lesson]: 'Kill a node',
    [`${folder}/moving-in.md`]: 'Moving in',
    [`${folder}/symptoms.md`]: 'Symptoms',
  }
  const files = new Set([...Object.keys(usual), ...pages(`${folder}/*.md`)])
  return { text, items: [...files].map((file) => item(file, usual[file])) }
}

const entrances = [
  entrance('RabbitMQ', 'rabbitmq', 'tutorial/6-kill-a-node.md'),
  entrance('Kafka', 'kafka'),
  entrance('RocketMQ', 'rocketmq'),
  entrance('MQTT', 'mqtt'),
  entrance('JMS', 'jms'),
]
const sidebar = [
  { text: 'Home', link: '/' },
  ...entrances,
  { text: 'Tutorial', collapsed: true, items: ['tutorial/README.md', ...pages('tutorial/[0-9]*.md')].map((f) => item(f)) },
  { text: 'Guides', collapsed: true, items: byTitle('guides/*.md') },
  { text: 'Reference', collapsed: true, items: byTitle('reference/*.md') },
  { text: 'Design', collapsed: true, items: [...byTitle('design/**/*.md'), item('decisions/README.md')] },
]

// siteLink turns a link that works on GitHub into the site's. What is not a page of the site is on GitHub.
function siteLink(href, page) {
  if (/^([a-z]+:|#)/.test(href)) return href
  const [, name, anchor] = href.match(/^([^#]*)(.*)/)
  let file = path.join('docs', path.dirname(page), name)
  if (!existsSync(`${root}/${file}`)) throw new Error(`docs/${page}: broken link ${href}`)
  if (existsSync(`${root}/${file}/README.md`) && file.startsWith('docs')) file = path.join(file, 'README.md')
  return (/^docs\/.*\.md$/.test(file) ? asIndex(file.slice('docs'.length)) : `${github}/blob/main/${file}`) + anchor
}

// likeGitHub makes VitePress read plain GitHub Markdown, in which <name> and {{name}} are not Vue's.
function likeGitHub(md) {
  const tag = /^<(!--|\/?(a|b|br|code|details|div|em|i|img|kbd|p|strong|sub|summary|sup|table)[\s/>])/
  const { fn: htmlBlock, alt } = md.block.ruler.__rules__.find(({ name }) => name === 'html_block')
  const knownBlock = (state, line, ...rest) =>
    tag.test(state.src.slice(state.bMarks[line] + state.tShift[line])) && htmlBlock(state, line, ...rest)
  md.block.ruler.at('html_block', knownBlock, { alt })
  md.core.ruler.push('github', ({ tokens, env }) => {
    for (const token of tokens.flatMap((block) => block.children ?? block)) {
      if (token.type === 'link_open') token.attrSet('href', siteLink(token.attrGet('href'), env.relativePath))
      if (token.type === 'code_block') token.type = 'fence'
      if (token.type === 'html_inline' && !tag.test(token.content)) token.type = 'text'
    }
  })
  const render = md.render.bind(md)
  md.render = (text, env) => render(text, env).replaceAll('{{', '&#123;&#123;')
}

// VitePress checks that a linked page exists, but not its anchor.
function checkAnchors({ outDir, site }) {
  const html = new Map(globSync('**/*.html', { cwd: outDir }).map((f) => [f, readFileSync(`${outDir}/${f}`, 'utf8')]))
  const broken = []
  for (const [page, text] of html) {
    for (const [, href, name, anchor] of text.matchAll(/<a [^>]*?href="(([^":#]*)#([^"]+))"/g)) {
      const target = name ? name.slice(site.base.length).replace(/(^|\/)$/, '$1index.html') : page
      if (!html.get(target)?.includes(` id="${decodeURIComponent(anchor)}"`)) broken.push(`${page}: broken anchor ${href}`)
    }
  }
  if (broken.length) throw new Error(broken.join('\n'))
}

// The search ranks sections. These functions are copied to the browser, so they can use nothing else of this file.
const miniSearch = {
  options: {
    // InvalidClientIDException is found by its words too.
    tokenize: (text) =>
      (text.replace(/&#?\w+;/g, ' ').match(/[\p{L}\p{N}]+/gu) ?? []).flatMap((word) => {
        const parts = word.split(/(?<=[a-z]{2})(?=[A-Z])|(?<=[A-Z]{2})(?=[A-Z][a-z]{2})/)
        return parts.length > 1 ? [word, ...parts] : word
      }),
    // Rebalance, rebalances and rebalancing are one word.
    processTerm: (word) =>
      /^(an?|the|to|of|in|is|are|how|do|i|my)$/i.test(word)
        ? null
        : word.toLowerCase().replace(/(?<=...)(ing|ies|ied|ed|es|e|y|(?<!s)s)$/, ''),
  },
  searchOptions: {
    prefix: (word, i, words) => i === words.length - 1,
    fuzzy: (word) => word.length > 5 && 0.2,
    boostDocument: (id) => {
      if (/\/(design|decisions)\//.test(id)) return 0.3
      if (/\/(symptoms|troubleshooting)\./.test(id)) return 1.5
      return id.includes('/reference/') ? 0.8 : 1
    },
  },
}

// The four entrances and the sections below them fit on one screen.
const style = `
  .VPSidebar .VPSidebarItem.level-0 { padding-bottom: 6px !important }
  .VPSidebar .VPSidebarItem .text { padding: 1px 0 !important }
  .vp-doc summary { margin: 8px 0 !important; cursor: pointer }`

export default {
  title: 'Warren',
  description: 'One message broker for AMQP, Kafka, RocketMQ, MQTT, JMS and STOMP',
  lang: 'en-GB',
  head: [['style', {}, style]],
  rewrites: asIndex,
  metaChunk: true,
  ignoreDeadLinks: 'localhostLinks',
  markdown: { anchor: { slugify: slug }, attrs: { disable: true }, config: likeGitHub },
  vite: { build: { chunkSizeWarningLimit: 4000 } }, // the index of the search
  buildEnd: checkAnchors,
  themeConfig: {
    nav: entrances.map(({ text, items: [{ link }] }) => ({ text, link, activeMatch: `^${path.dirname(link)}/` })),
    sidebar,
    outline: [2, 3],
    docFooter: { prev: false, next: false },
    socialLinks: [{ icon: 'github', link: github }],
    search: { provider: 'local', options: { detailedView: true, miniSearch } },
  },
}
