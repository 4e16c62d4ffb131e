/** The number that lockfiles record for the rules of the outputs' metadata. */

export const HEADER_RULES = 5;
