// The link to a client, as all tables show it.
import { html } from './dom.js';
import { to } from './route.js';

// Client links to a connection, or to its channel with a number. The link's text is the name that the client has
// chosen. Only a client without a name is shown by its address.
export function Client({ connection, name, channel }) {
  const suffix = channel ? ` (${channel})` : '', href = to(channel ? 'channels' : 'connections', connection + suffix);
  return html`<a class="name" href=${href} title=${[name, connection + suffix].filter(Boolean).join('\n')}><bdi>${name || connection}</bdi>${suffix}</a>`;
}

// ConsumerClient is the Client of an entry in consumer_details.
export const ConsumerClient = ({ of: { channel_details: c } }) => html`<${Client} connection=${c.connection_name} name=${c.client_name} channel=${c.number} />`;
