// Dialogs for closing connections.
import { call, path } from './api.js';
import { openDialog, confirmField } from './dialog.js';
import { t } from './text.js';

const why = () => ({ name: 'reason', label: t('Reason'), hint: t('The client receives this text') });

// reason returns the header with the reason. It can only contain ASCII characters.
const reason = text => ({ headers: text ? { 'X-Reason': text.replace(/[^ -~]/g, '?') } : {} });

export function close(c) {
  openDialog({
    title: t('Close connection'), danger: true, action: t('Close'), done: t('Closed.'),
    fields: c.protocol === 'stream' ? [] : [why()], // that protocol's client just loses its socket
    text: t('Closes the connection of {user} from {name}. Its unacknowledged messages are requeued. Most clients reconnect.', c),
    run: v => call('DELETE', path`connections/${c.name}?node=${c.node}`, undefined, reason(v.reason)), nextPage: () => '#/connections',
  });
}

export function closeAll(user) {
  openDialog({
    title: t('Close all connections of {name}', { name: user }), danger: true, action: t('Close all'), done: t('Closed.'), fields: [why(), confirmField(user)],
    text: t('Closes every connection of this user, in all vhosts. Most clients reconnect.'),
    run: v => call('DELETE', path`connections/username/${user}`, undefined, reason(v.reason)), nextPage: () => '#/connections',
  });
}
