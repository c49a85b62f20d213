// A person, as the API describes one.

export interface Person {
  id: string;
  name: string;
  nodes: PersonNode[];
  spaces: PersonSpace[];
}

export interface PersonNode {
  peer: string;
  name: string;
  is_keeper: boolean;
  is_removed: boolean;
  is_this_node: boolean;
  is_online: boolean;
  addresses: string[];
}

export interface PersonSpace {
  id: string;
  name: string;
  is_owned: boolean;
}
