/** A login in a URL, also one whose password has a slash. A path such as `/@scope` is none. */
const login = /(?<=:\/\/)(?:[^/\s:]*:\S*[^/\s]|[^/\s]*)@/g;

/** Removes the user and password from each URL in a text that another program or a setting has supplied. */
export const redactLogins = (text: string): string => text.replace(login, "…@");
