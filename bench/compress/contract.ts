export const CLIENTS = 100;
export const PUBLICATIONS_PER_SECOND = 50;

/** What the clients have received. The lengths are the means of one delivery. */
export interface Traffic {
  readonly deliveries: number;
  readonly messageBytes: number;
  readonly wireBytes: number;
}
