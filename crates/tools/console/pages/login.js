import { begin, change, session } from './api.js';
import { h } from './dom.js';
import { button, field, input, values } from './parts.js';

/** @typedef {{ message: string, hint?: string }} Problem */

/** The page to open after single sign-on. Only its fragment is kept, so it is always in the console. */
const RETURN_KEY = 'keld-return-to';

/** Set once the user has chosen the client certificate instead of the other ways to log in. */
const CERTIFICATE_KEY = 'keld-use-certificate';

/** @type {<T>(use: (storage: Storage) => T) => T | null} Browsers can forbid storage. */
const withStorage = (use) => {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
};

/** @type {() => boolean} Whether the login page must be shown before any other. */
export const needsLogin = () => {
  if (session.authenticated_by !== 'certificate') return session.has_login && !session.user;
  const hasChoice = session.has_password_login || Boolean(session.sso_redirect_uri);
  return hasChoice && !withStorage((storage) => storage.getItem(CERTIFICATE_KEY));
};

const startSingleSignOn = async () => {
  // The login's cookie must be set at the address to which the provider sends the browser back.
  const registered = new URL(/** @type {string} */ (session.sso_redirect_uri));
  if (registered.origin + registered.pathname !== location.origin + location.pathname) {
    location.assign(registered.href + location.hash);
    return;
  }
  const { url } = await change('sso-start', {});
  withStorage((storage) => storage.setItem(RETURN_KEY, location.hash));
  location.assign(url);
};

/**
 * Completes single sign-on if the provider has just sent the browser here.
 * @returns {Promise<Problem | null>} the reason why the login failed
 */
export const finishSingleSignOn = async () => {
  const response = Object.fromEntries(new URLSearchParams(location.search));
  if (!session.sso_redirect_uri || !('state' in response)) return null;
  // The authorization code must not stay in the address bar or the history.
  const page = new URL(location.href);
  page.search = '';
  page.hash = withStorage((storage) => storage.getItem(RETURN_KEY)) ?? '';
  history.replaceState(null, '', page);
  try {
    await change('sso-finish', response);
    await begin();
    return session.user ? null : { message: 'the session has ended: log in again' };
  } catch (error) {
    return /** @type {Problem} */ (error);
  }
};

/**
 * Ends the session, and then goes to the provider's logout page or calls `showLogin`.
 * @param {(problem?: Problem) => void} showLogin
 */
export const logOut = async (showLogin) => {
  withStorage((storage) => storage.removeItem(CERTIFICATE_KEY));
  const result = await change('logout', {}).catch((/** @type {Problem & { status: number }} */ error) =>
    error.status === 401 ? null : { warning: error.message },
  );
  if (result?.url) location.assign(result.url);
  else showLogin(result?.warning && { message: result.warning });
};

/** @type {(text: string) => string} */
const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

/**
 * Builds the login form.
 * @param {() => void} done called once the user is logged in
 * @param {Problem | null | undefined} problem the reason why the form is shown
 */
export const loginForm = (done, problem) => {
  const alert = h('div.error', { role: 'alert', hidden: true });
  /** @type {(problem: Problem) => void} */
  const show = ({ message, hint }) => {
    alert.textContent = [message, hint].flatMap((text) => (text ? [sentence(text)] : [])).join(' ');
    alert.hidden = false;
  };
  /** @type {(event: Event) => Promise<void>} */
  const submit = async (event) => {
    event.preventDefault();
    try {
      await change('login', values(event.target));
      await begin();
      done();
    } catch (error) {
      show(/** @type {Problem} */ (error));
    }
  };
  const useCertificate = () => {
    withStorage((storage) => storage.setItem(CERTIFICATE_KEY, 'true'));
    done();
  };
  if (problem) show(problem);
  const hasSso = Boolean(session.sso_redirect_uri);
  const hasCertificate = session.authenticated_by === 'certificate';
  const hasOther = hasSso || hasCertificate;
  const password = [
    hasOther && h('p.or', 'or'),
    h('p.quiet', 'Use your Kafka username and password.'),
    field('Username', input('user', { required: true, autocomplete: 'username', autofocus: !hasOther })),
    field('Password', input('password', { type: 'password', autocomplete: 'current-password' })),
    h(hasOther ? 'button' : 'button.primary', { type: 'submit' }, 'Log in'),
  ];
  return h(
    'form.login',
    { 'data-key': 'login', on: { submit } },
    h('h1', 'Log in'),
    alert,
    hasSso && button('Continue with single sign-on', () => startSingleSignOn().catch(show), { class: 'primary' }),
    hasCertificate && button(`Continue as ${session.user}`, useCertificate, { class: hasSso ? null : 'primary' }),
    session.has_password_login && password,
    !hasOther && !session.has_password_login && h('p', 'This console needs a client certificate or a bearer token.'),
    h('p.quiet', 'Your ACLs apply in the console.'),
  );
};
