// Turns the values of API responses into text. In those responses, 64-bit integers are decimal
// strings and bytes are base64 strings. IDs and revisions must never be converted to a Number,
// which has only 53 bits.

function withUnit(value, units) {
  let scaled = Number(value);
  let unit = 0;
  while (Math.abs(scaled) >= 999.5 && unit < units.length - 1) {
    scaled /= 1000;
    unit++;
  }
  return `${Number(scaled.toFixed(Math.abs(scaled) < 10 ? 1 : 0))}${units[unit]}`;
}

/** Formats a number of bytes, such as "2.1 GB". */
export const size = (bytes) => withUnit(bytes, [' B', ' kB', ' MB', ' GB', ' TB']);

/** Formats a number briefly, such as "12k". */
export const brief = (number) => withUnit(number, ['', 'k', 'M', 'G']);

/** Formats an integer exactly, such as "12,345". */
export const count = (integer) => BigInt(integer).toLocaleString('en-US');

/** Formats an amount with its noun, such as "1 key" or "2 keys". */
export const plural = (integer, one, many = `${one}s`) =>
  `${count(integer)} ${Number(integer) === 1 ? one : many}`;

/** Formats an ID in hexadecimal, as mainstayctl does. */
export const hexId = (id) => BigInt.asUintN(64, BigInt(id)).toString(16);

/** Formats a number of seconds, such as "5m". */
export function duration(seconds) {
  const [length, unit] =
    [[86400, 'd'], [3600, 'h'], [60, 'm']].find(([length]) => seconds >= 2 * length) ?? [1, 's'];
  return `${Math.floor(Math.max(0, seconds) / length)}${unit}`;
}

/** Formats a short time that is given in seconds, such as "1.5 ms". */
export const latency = (seconds) =>
  seconds < 0.00005 ? '<0.1 ms' : withUnit(seconds * 1000, [' ms', ' s']);

/** Formats milliseconds since the Unix epoch as a local time, such as "14:05:09". */
export const timeOfDay = (ms) => new Date(Number(ms)).toLocaleTimeString('en-GB');

/** Formats milliseconds since the Unix epoch in UTC, in the form that `--at` accepts. */
export const dateAndTime = (ms) => new Date(Number(ms)).toISOString();

const byteString = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join('');
const utf8Of = (text) => byteString(new TextEncoder().encode(text));
const escapeBytes = (bytes) =>
  bytes.replace(/./gs, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);

/**
 * Replaces control characters and invisible characters with \xNN for each of their bytes. They
 * could otherwise reverse the text around them, or make two names look the same.
 */
export const visible = (text) =>
  text.replace(/(?! )[\p{C}\p{Z}\p{DI}]/gu, (character) => escapeBytes(utf8Of(character)));

/** Returns the text that base64 bytes encode, or null if they are not valid UTF-8. */
function decodeText(base64) {
  const bytes = Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));
  try {
    return new TextDecoder('utf-8', {fatal: true, ignoreBOM: true}).decode(bytes);
  } catch {
    return null;
  }
}

/** Returns base64 bytes as printable text, from which keyBytes() restores them. */
export function keyText(base64) {
  const text = decodeText(base64);
  return text === null ?
    atob(base64).replace(/[^ -~]|\\/g, escapeBytes) :
    visible(text.replace(/\\/g, escapeBytes));
}

/** Adds the Kubernetes resource to a key that does not show it: "/registry/minions/ (nodes)". */
export const withResource = (text, resource) =>
  !resource || text.includes(`${resource.split('.')[0]}/`) ? text : `${text} (${resource})`;

/** Returns the base64 bytes of a key that is written as text, with \xNN for any byte. */
export const keyBytes = (text) => btoa(utf8Of(text).replace(
  /\\x([0-9a-fA-F]{2})/g, (_, digits) => String.fromCharCode(parseInt(digits, 16))));
