import { useEffect, useState } from "react";

/** A page says at most this often that its user is typing, in ms. The others believe it for twice as long. */
export const TYPING_MS = 1_500;

/** Returns who is typing, and a function to call with each sign of it, and with each message. */
export function useTypists(): [string[], (user: string, isTyping: boolean) => void] {
  const [typists, setTypists] = useState<{ user: string; until: number }[]>([]), [first] = typists;
  useEffect(() => {
    const timer = first &&
      setTimeout(() => setTypists((all) => all.filter((each) => each !== first)), first.until - Date.now());
    return () => clearTimeout(timer);
  }, [first]);
  return [typists.map(({ user }) => user).sort(), (user, isTyping) => {
    const added = isTyping ? [{ user, until: Date.now() + 2 * TYPING_MS }] : [];
    setTypists((all) => [...all.filter((each) => each.user !== user), ...added]);
  }];
}
